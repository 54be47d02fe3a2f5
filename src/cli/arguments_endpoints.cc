// Declares the commands for endpoints, and their options.
#include "cli/arguments.h"

namespace helium::cli {

namespace {

void add_cache_size(CLI::App* command, std::string& size) {
  command->add_option("--cache-size", size,
                      "disk for its cache of pages, like 1GB; 'auto' (the default): a quarter of what is free");
}

void add_temp_limit(CLI::App* command, std::string& size) {
  command->add_option("--temp-limit", size,
                      "disk for all its temporary files, like 1GB; 'auto' (the default): as set by 'init'");
}

void add_backpressure(CLI::App* command, std::vector<std::string>& limits) {
  command
      ->add_option("--backpressure", limits,
                   "at which lag of the pageserver writers begin to be slowed, and are all but stopped, or LAG=off (may be "
                   "repeated); usually received=64MB:512MB, flushed=1GB:8GB, uploaded=8GB:64GB")
      ->type_name("LAG=SOFT:HARD")
      ->allow_extra_args(false);
}

}  // namespace

void add_endpoint_commands(CommandLine& line) {
  CLI::App* group = add_group(line.app, "endpoint", "create, change, start, stop and list endpoints (an endpoint is a PostgreSQL server)");
  static std::string name;

  static EndpointCreateOptions create;
  CLI::App* command = add_command(*group, "create", "register an endpoint on a branch");
  command->add_option("name", create.name, "its name")->required();
  command->add_option("--branch-name", create.branch_name, "the branch")->capture_default_str();
  add_tenant_id(command, create.tenant_id);
  CLI::Option* at_lsn = not_empty(command->add_option("--lsn", create.moment.lsn, "read-only: the branch as it was at this position "
                                                                                  "(0/16F9A00), rounded down to the end of a transaction"));
  CLI::Option* at_time =
      not_empty(command->add_option("--at", create.moment.time, "read-only: as it was at this time: '2026-11-22 06:00:00+00'"))->excludes(at_lsn);
  command->add_flag("--hot-standby", create.hot_standby, "read-only: it follows what is written to the branch")->excludes(at_lsn, at_time);
  command->add_option("--pg-version", create.pg_version, "major version of PostgreSQL; that of the branch if not given");
  command->add_option("--pg-port", create.pg_port, "port for clients; a free one if not given")->check(CLI::Range(1, 65535).description("PORT"));
  command->add_option("--http-port", create.http_port, "port for status and metrics; a free one if not given")
      ->check(CLI::Range(1, 65535).description("PORT"));
  command->add_option("-c", create.settings, "a PostgreSQL setting that stays with the endpoint, name=value (may be repeated)")
      ->allow_extra_args(false);
  add_backpressure(command, create.backpressure);
  add_cache_size(command, create.cache_size);
  add_temp_limit(command, create.temp_limit);
  command->callback([&line] { line.action = [] { return on_the_cluster(create_endpoint, create); }; });

  static EndpointSetOptions set;
  command = add_command(*group, "set", "change an endpoint's settings and ports; in force from its next start on");
  command->add_option("name", set.name, "the endpoint")->required();
  command->add_option("-c", set.settings, "a PostgreSQL setting, name=value (may be repeated)")->allow_extra_args(false);
  command->add_option("--unset", set.unset, "the name of a setting that it had (may be repeated)")->allow_extra_args(false);
  command->add_option("--pg-port,--port", set.pg_port, "port for clients")->check(CLI::Range(1, 65535).description("PORT"));
  command->add_option("--http-port", set.http_port, "port for status and metrics")->check(CLI::Range(1, 65535).description("PORT"));
  add_backpressure(command, set.backpressure);
  add_cache_size(command, set.cache_size);
  add_temp_limit(command, set.temp_limit);
  command->callback([&line] { line.action = [] { return set_endpoint(set); }; });

  static bool all = false;
  command = add_command(*group, "start", "start PostgreSQL for an endpoint; returns when it takes connections");
  CLI::Option* which = command->add_option("name", name, "the endpoint");
  CLI::Option* every = command->add_flag("--all", all, "one endpoint of each branch: the one that ran last")->excludes(which);
  static bool take_over = false;
  command->add_flag("--take-over", take_over, "end the endpoint that serves the branch now, if there is one")->excludes(every);
  static StartWarmth warmth;
  const auto add_warmth = [](CLI::App* to) {
    return std::array{
        to->add_flag("--cold", warmth.cold, "drop the cache that the last stop has kept; unlogged tables start empty"),
        to->add_flag("--prewarm", warmth.prewarm, "fetch the blocks that were hot on this branch or its parent")};
  };
  for (CLI::Option* flag : add_warmth(command)) flag->excludes(every);
  static bool timing = false;
  command->add_flag("--timing", timing, "afterwards, say when each step of the start was done")->excludes(every);
  command->callback([&line] {
    if (name.empty() && !all) throw CLI::RequiredError("name");
    line.action = [] { return all ? start_all_endpoints() : (timing ? time_start : start_endpoint)(name, take_over, warmth); };
  });

  static StopMode mode = StopMode::kFast;
  command = add_command(*group, "restart", "stop it and start it, with what 'endpoint set' changed");
  command->add_option("name", name, "the endpoint")->required();
  add_mode(command, mode);
  add_warmth(command);
  command->callback([&line] { line.action = [] { return restart_endpoint(name, mode, warmth); }; });

  static bool destroy = false;
  command = add_command(*group, "stop", "stop an endpoint");
  command->add_option("name", name, "the endpoint")->required();
  add_mode(command, mode);
  command->add_flag("--destroy", destroy, "remove its registration and everything local as well; the branch stays");
  command->callback([&line] { line.action = [] { return stop_endpoint(name, mode, destroy); }; });

  static std::string tenant_id;
  static bool as_json = false;
  command = add_command(*group, "list", "list endpoints");
  command->add_option("--tenant-id", tenant_id, "only those of this tenant");
  command->add_flag("--json", as_json, "as JSON");
  command->callback([&line] { line.action = [] { return list_endpoints(tenant_id, as_json); }; });
  command = add_command(*group, "status", "its state, how far its storage is, and whether writers are slowed");
  command->add_option("name", name, "the endpoint")->required();
  command->add_flag("--json", as_json, "as JSON");
  command->callback([&line] { line.action = [] { return endpoint_status(name, as_json); }; });
}

}  // namespace helium::cli
