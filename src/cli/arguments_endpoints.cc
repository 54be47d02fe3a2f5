// Declares the commands for endpoints, and their options.
#include "cli/arguments.h"
#include "cli/remote/admin_command.h"
#include "node/daemons/daemons.h"

namespace helium::cli {

namespace {

void add_cache_size(CLI::App* command, std::string& size) {
  command->add_option("--cache-size", size,
                      "Disk space for the endpoint's page cache, for example 1GB. 'auto', the default for a new "
                      "endpoint, uses 25 % of the free space.");
}

void add_temp_limit(CLI::App* command, std::string& size) {
  command->add_option("--temp-limit", size,
                      "Maximum disk space for the endpoint's temporary files, for example 1GB. 'auto', the default "
                      "for a new endpoint, uses the limit of 'helium init --temp-limit'.");
}

void add_units(CLI::App* command, admin::UnitOptions& units) {
  command->add_option(
      "--min-cu", units.min,
      "Guaranteed size in compute units of one core and 4 GB, from 0.25 to 1024. It reserves resources only "
      "with the setting compute-limits.");
  command->add_option("--max-cu", units.max,
                      "Largest size in compute units. It is a limit only with the setting compute-limits.");
}

void add_backpressure(CLI::App* command, std::vector<std::string>& limits) {
  command
      ->add_option("--backpressure", limits,
                   "Slow down writes when the pageserver lags. LAG is 'received', 'flushed' or 'uploaded'. Writes "
                   "are slowed from SOFT on, and almost stopped at HARD. LAG=off disables a limit. May be repeated. "
                   "Defaults: received=64MB:512MB, flushed=1GB:8GB, uploaded=8GB:64GB.")
      ->type_name("LAG=SOFT:HARD")
      ->allow_extra_args(false);
}

}  // namespace

void add_endpoint_commands(CommandLine& line) {
  CLI::App* group = add_group(line.app, "endpoint",
                              "Manage endpoints. An endpoint is a PostgreSQL server that runs on a "
                              "branch.");
  static std::string name;

  static admin::EndpointCreateOptions create;
  CLI::App* command = add_command(*group, "create", "Create an endpoint on a branch, without starting it.");
  command->add_option("name", create.name, "Name of the new endpoint.")->required();
  command->add_option("--branch-name", create.branch_name, "Name of the branch that the endpoint runs on.")
      ->capture_default_str();
  add_project_option(command, create.tenant_id);
  CLI::Option* at_lsn =
      not_empty(command->add_option("--lsn", create.moment.lsn,
                                    "Create a read-only endpoint that shows the branch as of this LSN, for "
                                    "example 0/16F9A00. The LSN is rounded down to the end of a "
                                    "transaction."));
  CLI::Option* at_time =
      not_empty(command->add_option("--at", create.moment.time,
                                    "Create a read-only endpoint that shows the branch as of this time, "
                                    "for example '2026-11-22 06:00:00+00'."))
          ->excludes(at_lsn);
  command
      ->add_flag("--hot-standby", create.hot_standby, "Create a read replica, which follows the changes on the branch.")
      ->excludes(at_lsn, at_time);
  command->add_option("--pg-version", create.pg_version,
                      "Major version of PostgreSQL. It must match the version of the branch, "
                      "which is the default.");
  command->add_option("--pg-port", create.pg_port, "Port for PostgreSQL clients. Default: a free port.")
      ->check(CLI::Range(1, 65535).description("PORT"));
  command->add_option("--http-port", create.http_port, "HTTP port for status and metrics. Default: a free port.")
      ->check(CLI::Range(1, 65535).description("PORT"));
  command
      ->add_option("-c", create.settings,
                   "Set a PostgreSQL parameter for the endpoint, as name=value. May be "
                   "repeated.")
      ->allow_extra_args(false);
  add_backpressure(command, create.backpressure);
  add_cache_size(command, create.cache_size);
  add_temp_limit(command, create.temp_limit);
  add_units(command, create.units);
  set_action(line, command, HELIUM_ADMIN_ACTION(create_endpoint, create));

  static admin::EndpointSetOptions set;
  command = add_command(*group, "set",
                        "Change an endpoint's settings or ports. The changes take effect when the "
                        "endpoint next starts.");
  command->add_option("name", set.name, "Name of the endpoint.")->required();
  command
      ->add_option("-c", set.settings,
                   "Set a PostgreSQL parameter for the endpoint, as name=value. May be "
                   "repeated.")
      ->allow_extra_args(false);
  command->add_option("--unset", set.unset, "Remove a PostgreSQL parameter that was set with -c. May be repeated.")
      ->allow_extra_args(false);
  command->add_option("--pg-port,--port", set.pg_port, "New port for PostgreSQL clients.")
      ->check(CLI::Range(1, 65535).description("PORT"));
  command
      ->add_option("--http-port", set.http_port, "New HTTP port for status and metrics. The endpoint must be stopped.")
      ->check(CLI::Range(1, 65535).description("PORT"));
  add_backpressure(command, set.backpressure);
  add_cache_size(command, set.cache_size);
  add_temp_limit(command, set.temp_limit);
  add_units(command, set.units);
  set_action(line, command, HELIUM_ADMIN_ACTION(set_endpoint, set));

  static bool all = false;
  command = add_command(*group, "start", "Start an endpoint, and wait until it accepts connections.");
  CLI::Option* name_option = command->add_option("name", name, "Name of the endpoint.");
  CLI::Option* all_flag = command
                              ->add_flag("--all", all,
                                         "Start all read-only endpoints, and one read-write endpoint on each "
                                         "branch: the one that ran most recently.")
                              ->excludes(name_option);
  static bool take_over = false;
  command
      ->add_flag("--take-over", take_over,
                 "If another read-write endpoint is running on the branch, stop it and "
                 "take over.")
      ->excludes(all_flag);
  static control::CacheStartOptions cache_options;
  const auto add_cache_flags = [](CLI::App* subcommand) {
    return std::array{subcommand->add_flag("--cold", cache_options.cold,
                                           "Discard the cache that was saved at the last stop. Unlogged tables "
                                           "start empty."),
                      subcommand->add_flag("--prewarm", cache_options.prewarm,
                                           "Load the blocks that were recently used on this branch or its parent "
                                           "into the cache.")};
  };
  for (CLI::Option* flag : add_cache_flags(command)) flag->excludes(all_flag);
  static bool timing = false;
  command->add_flag("--timing", timing, "After the start, print when each of its steps finished, in milliseconds.")
      ->excludes(all_flag);
  const auto start = [](const ApiClient& api) -> Status {
    if (all) return HELIUM_CALL(api, start_all_endpoints);
    if (!timing) return HELIUM_CALL(api, start_endpoint, name, take_over, cache_options);
    if (api.is_remote())
      return fail(ErrorCode::kInvalid, "--timing reads the endpoint's logs, so it works only on the server");
    return local_cluster.start_endpoint_with_timing(name, take_over, cache_options);
  };
  set_action(line, command, {start}, [] {
    if (name.empty() && !all) throw CLI::RequiredError("name");
  });

  static node::StopMode mode = node::StopMode::kFast;
  command = add_command(*group, "restart",
                        "Restart an endpoint. This applies changes made with 'helium endpoint "
                        "set'.");
  command->add_option("name", name, "Name of the endpoint.")->required();
  add_stop_mode_option(command, mode);
  add_cache_flags(command);
  set_action(line, command, HELIUM_ADMIN_ACTION(restart_endpoint, name, mode, cache_options));

  static bool destroy = false;
  command = add_command(*group, "stop", "Stop an endpoint.");
  command->add_option("name", name, "Name of the endpoint.")->required();
  add_stop_mode_option(command, mode);
  command->add_flag("--destroy", destroy,
                    "Also delete the endpoint and its local files. The branch and its data are "
                    "kept.");
  set_action(line, command, HELIUM_ADMIN_ACTION(stop_endpoint, name, mode, destroy));

  static std::string node;
  command = add_command(*group, "move",
                        "Move an endpoint to another node. A running endpoint restarts there, and pooled clients wait "
                        "for that. Its unlogged tables are emptied.");
  command->add_option("name", name, "Name of the endpoint.")->required();
  command->add_option("node", node, "Name of a node with the role compute.")->required();
  set_action(line, command, HELIUM_ADMIN_ACTION(move_endpoint_to_node, name, node));

  static std::string tenant_id;
  static bool as_json = false;
  command = add_command(*group, "list", "List endpoints.");
  command->add_flag("--json", as_json, "Print the output as JSON.");
  set_action(line, command, HELIUM_ADMIN_ACTION(list_endpoints, tenant_id, as_json));
  command = add_command(*group, "status", "Show an endpoint's state, WAL positions, cache usage and backpressure.");
  command->add_option("name", name, "Name of the endpoint.")->required();
  command->add_flag("--json", as_json, "Print the output as JSON.");
  set_action(line, command, HELIUM_ADMIN_ACTION(endpoint_status, name, as_json));

  for (const char* each : {"set", "start", "restart", "stop", "move", "list", "status"}) {
    add_project_option(group->get_subcommand(each), tenant_id)
        ->description("Name or ID of the project. Default: $HELIUM_PROJECT, or else any project.");
  }
  group->callback([&line, group] {  // This runs after the subcommand's callback.
    if (group->got_subcommand("create") || group->got_subcommand("list")) return;
    line.action = [action = line.action]() -> Status {
      HELIUM_ASSIGN(const ApiClient api, connect_to_selected_context());
      if (tenant_id.empty() && api.is_remote()) tenant_id = api.default_project();
      if (!tenant_id.empty())
        HELIUM_TRY(HELIUM_CALL(api, check_endpoint_is_in, tenant_id, name.empty() ? set.name : name));
      return action();
    };
  });
}

}  // namespace helium::cli
