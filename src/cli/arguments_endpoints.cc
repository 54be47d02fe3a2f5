// Declares the commands for endpoints, and their options.
#include "cli/arguments.h"
#include "cli/remote/admin_command.h"

namespace helium::cli {

namespace {

// The endpoint that a command other than `create` works on, and the project that it must belong to.
std::string endpoint_name, endpoint_project;

Command with_any_project(const Command& command) {
  command.project(endpoint_project)
      .last_option()
      ->description("Name or ID of the project. Default: $HELIUM_PROJECT, or else any project.");
  return command;
}

Command add_for_endpoint(const Command& group, const char* name, const char* description, const AdminAction& action,
                         int name_traits = kRequired) {
  const AdminAction checked{[action](const ApiClient& api) -> Status {
    if (!endpoint_project.empty()) HELIUM_TRY(HELIUM_CALL(api, check_endpoint_is_in, endpoint_project, endpoint_name));
    return action.run(api);
  }};
  return with_any_project(add_command(group, name, description, checked))
      .option("name", endpoint_name, "Name of the endpoint.", name_traits);
}

void add_configuration_commands(const Command& group) {
  const auto add_shared_options = [](const Command& command, admin::EndpointOptions& options) {
    command
        .option("-c", options.settings, "Set a PostgreSQL parameter for the endpoint, as name=value. May be repeated.",
                kRepeated)
        .option("--backpressure", options.backpressure,
                "Slow down writes when the pageserver lags. LAG is 'received', 'flushed' or 'uploaded'. Writes are "
                "slowed from SOFT on, and almost stopped at HARD. LAG=off disables a limit. May be repeated. "
                "Defaults: received=64MB:512MB, flushed=1GB:8GB, uploaded=8GB:64GB.",
                kRepeated)
        .value_name("LAG=SOFT:HARD")
        .option("--cache-size", options.cache_size,
                "Disk space for the endpoint's page cache, for example 1GB. 'auto', the default for a new endpoint, "
                "uses 25 % of the free space.")
        .option("--temp-limit", options.temp_limit,
                "Maximum disk space for the endpoint's temporary files, for example 1GB. 'auto', the default for a "
                "new endpoint, uses the limit of 'helium init --temp-limit'.")
        .option("--min-cu", options.units.min,
                "Guaranteed size in compute units of one core and 4 GB, from 0.25 to 1024. It reserves resources "
                "only with the setting compute-limits.")
        .option("--max-cu", options.units.max,
                "Largest size in compute units. It is a limit only with the setting compute-limits.");
  };

  static admin::EndpointCreateOptions create;
  Command command = add_command(group, "create", "Create an endpoint on a branch, without starting it.",
                                HELIUM_ADMIN_ACTION(create_endpoint, create));
  command.option("name", create.name, "Name of the new endpoint.", kRequired)
      .option("--branch-name", create.branch_name,
              "Name of the branch that the endpoint runs on. Default: the default branch.", kNotEmpty)
      .project(create.tenant_id)
      .nonempty("--lsn", create.moment.lsn,
                "Create a read-only endpoint that shows the branch as of this LSN, for example 0/16F9A00. The LSN is "
                "rounded down to the end of a transaction.")
      .nonempty("--at", create.moment.time,
                "Create a read-only endpoint that shows the branch as of this time, for example '2026-11-22 "
                "06:00:00+00'.")
      .excludes("--lsn")
      .flag("--hot-standby", create.hot_standby, "Create a read replica, which follows the changes on the branch.")
      .excludes("--lsn")
      .excludes("--at")
      .option("--pg-version", create.pg_version,
              "Major version of PostgreSQL. It must match the version of the branch, which is the default.")
      .option("--pg-port", create.pg_port, "Port for PostgreSQL clients. Default: a free port.", kIsPort)
      .option("--http-port", create.http_port, "HTTP port for status and metrics. Default: a free port.", kIsPort);
  add_shared_options(command, create);

  static admin::EndpointSetOptions set;
  command = add_for_endpoint(
      group, "set", "Change an endpoint's settings or ports. The changes take effect when the endpoint next starts.",
      HELIUM_ADMIN_ACTION(set_endpoint, set));
  add_shared_options(command, set);
  command
      .option("--unset", set.unset, "Remove a PostgreSQL parameter that was set with -c. May be repeated.", kRepeated)
      .option("--pg-port,--port", set.pg_port, "New port for PostgreSQL clients.", kIsPort)
      .option("--http-port", set.http_port, "New HTTP port for status and metrics. The endpoint must be stopped.",
              kIsPort)
      .after_parsing([] { set.name = endpoint_name; });
}

}  // namespace

void add_endpoint_commands(CommandLine& line) {
  static bool all = false, takes_over = false, timing = false, destroys = false, as_json = false;
  static control::CacheStartOptions cache;
  static std::string node;
  const Command group =
      line.group("endpoint", "Manage endpoints. An endpoint is a PostgreSQL server that runs on a branch.");
  add_configuration_commands(group);

  const AdminAction start{[](const ApiClient& api) -> Status {
    if (all) return HELIUM_CALL(api, start_all_endpoints);
    if (!timing) return HELIUM_CALL(api, start_endpoint, endpoint_name, takes_over, cache);
    if (api.is_remote())
      return fail(ErrorCode::kInvalid, "--timing reads the endpoint's logs, so it works only on the server");
    return local_cluster.start_endpoint_with_timing(endpoint_name, takes_over, cache);
  }};
  const auto with_cache_flags = [](const Command& command) {
    return command
        .flag("--cold", cache.cold, "Discard the cache that was saved at the last stop. Unlogged tables start empty.")
        .flag("--prewarm", cache.prewarm,
              "Load the blocks that were recently used on this branch or its parent into the cache.");
  };
  const Command command = add_for_endpoint(group, "start", "Start an endpoint, and wait until it accepts connections.",
                                           start, /*name_traits=*/0);
  with_cache_flags(command)
      .flag("--take-over", takes_over,
            "If another read-write endpoint is running on the branch, stop it and take over.")
      .flag("--timing", timing, "After the start, print when each of its steps finished, in milliseconds.")
      .flag("--all", all,
            "Start all read-only endpoints, and one read-write endpoint on each branch: the one that ran most "
            "recently.")
      .after_parsing([] {
        if (endpoint_name.empty() && !all) throw CLI::RequiredError("name");
      });
  for (const char* other : {"name", "--take-over", "--cold", "--prewarm", "--timing"}) command.excludes(other);

  with_cache_flags(add_for_endpoint(group, "restart",
                                    "Restart an endpoint. This applies changes made with 'helium endpoint set'.",
                                    HELIUM_ADMIN_ACTION(restart_endpoint, endpoint_name, selected_stop_mode, cache)))
      .stop_mode();
  add_for_endpoint(group, "stop", "Stop an endpoint, or with --destroy delete it.",
                   HELIUM_ADMIN_ACTION(stop_endpoint, endpoint_name, selected_stop_mode, destroys))
      .stop_mode()
      .flag("--destroy", destroys, "Also delete the endpoint and its local files. The branch and its data are kept.");
  add_for_endpoint(group, "move",
                   "Move an endpoint to another node. A running endpoint restarts there, and pooled clients wait for "
                   "that. Its unlogged tables are emptied.",
                   HELIUM_ADMIN_ACTION(move_endpoint_to_node, endpoint_name, node))
      .option("node", node, "Name of a node with the role compute.", kRequired);
  with_any_project(
      add_command(group, "list", "List endpoints.", HELIUM_ADMIN_ACTION(list_endpoints, endpoint_project, as_json)))
      .json_flag(as_json);
  add_for_endpoint(group, "status", "Show an endpoint's state, WAL positions, cache usage and backpressure.",
                   HELIUM_ADMIN_ACTION(endpoint_status, endpoint_name, as_json))
      .json_flag(as_json);
}

}  // namespace helium::cli
