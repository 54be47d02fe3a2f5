// Declares the commands for the cluster and its daemons, and their options.
#include "cli/arguments.h"
#include "cli/safekeeper_change.h"

namespace helium::cli {

void add_cluster_commands(CommandLine& line) {
  static InitOptions init;
  CLI::App* command = add_command(line.app, "init", "create a cluster: its folder and its configuration");
  init.config.auth = init.config.pgpass = true;
  command
      ->add_option_function<std::string>("--auth", [](const std::string& word) { init.config.auth = word == "on"; },
                                         "off: no tokens and no passwords, anybody on this machine may do anything")
      ->check(CLI::IsMember({"on", "off"}))
      ->default_str("on");
  command->add_flag_callback("--no-pgpass", [] { init.config.pgpass = false; }, "keep cloud_admin's password out of ~/.pgpass");
  command->add_option("--num-safekeepers", init.safekeeper_count, "how many safekeepers keep the WAL")->capture_default_str();
  command->add_option("--num-pageservers", init.pageserver_count, "how many pageservers share the tenants")
      ->check(CLI::Range(1, 64))
      ->capture_default_str();
  command->add_option("--pg-distrib-dir", init.config.pg_distrib_dir,
                      "directory that holds vNN/bin/postgres, a folder or link per major version from 14 to 18; without "
                      "it /usr/lib/postgresql, where Debian has them");
  add_port(command, "--pageserver-port", init.pageserver.port, "page service of pageserver 1; the others follow");
  add_port(command, "--pageserver-http-port", init.pageserver.http_port, "HTTP of pageserver 1; the others follow");
  add_port(command, "--safekeeper-port", init.safekeeper_port, "WAL service of safekeeper 1; the others follow");
  add_port(command, "--safekeeper-http-port", init.safekeeper_http_port, "HTTP of safekeeper 1; the others follow");
  add_port(command, "--storage-broker-port", init.config.broker_port, "storage broker");
  add_port(command, "--storage-broker-http-port", init.config.broker_http_port, "storage broker's status and metrics");
  add_port(command, "--endpoint-port", init.config.endpoint_port, "first endpoint; its HTTP port is the next one, further endpoints follow in pairs");
  command->add_flag("--check-redo", init.config.check_redo,
                    "the pageserver compares its redo with the page images of wal_consistency_checking");
  command->add_option("--object-store", init.config.object_store,
                      "directory or s3://BUCKET/PREFIX that layers and finished WAL go to, or 'none': then the daemons' disks "
                      "keep all; without it, "
                      "object_store in the cluster's folder");
  add_s3_options(*command, init.config.s3);
  command->add_option("--keep-wal-mb", init.config.keep_wal_mb,
                      "megabytes of WAL that safekeepers keep for readers that lag, though it is in the object store");
  command->add_option("--evict-idle-after", init.config.evict_idle_after,
                      "seconds after which a branch that nobody uses leaves the safekeepers' memory and disks");
  command
      ->add_option(
          "--disk-reserve", init.config.disk_reserve_bytes,
          "free space kept for safekeepers and the control plane, like 5GB; else a fifth of the disk, up to 1GB")
      ->transform(CLI::AsSizeValue(false).description(""))
      ->type_name("SIZE");
  command->add_option("--temp-limit", init.config.temp_limit_bytes,
                      "disk for each endpoint's temporary files, like 10GB; else a quarter of what is available")
      ->transform(CLI::AsSizeValue(false).description(""))
      ->type_name("SIZE");
  add_front_options(command, init.config);
  add_budgets(command, init.pageserver, "all", "1GB");
  command->callback([&line] { line.action = [] { return init_cluster(init); }; });

  static bool without_endpoints = false;
  command =
      add_command(line.app, "start",
                  "start the storage daemons (broker, pageservers, safekeepers), the API, the proxy and the endpoints that ran");
  command->add_flag("--no-endpoints", without_endpoints, "only the storage daemons");
  command->callback([&line] { line.action = [] { return start_cluster(!without_endpoints); }; });

  static StopMode mode = StopMode::kFast;
  command = add_command(line.app, "stop", "stop all endpoints and all daemons");
  add_mode(command, mode);
  command->callback([&line] { line.action = [] { return stop_cluster(mode); }; });
}

void add_safekeeper_commands(CommandLine& line) {
  static StopMode mode = StopMode::kFast;
  static SafekeeperOptions options;
  CLI::App* group = add_group(line.app, "safekeeper", "the safekeepers: start and stop one, look at them, check their files");
  const auto add_id = [](CLI::App* of) { of->add_option("id", options.id, "which safekeeper")->capture_default_str(); };
  const auto add_which = [&](CLI::App* of) {
    add_id(of);
    of->add_option("--tenant-id", options.tenant_id, "whose branch the name is; the default tenant if not given");
    of->add_flag("--json", options.as_json, "as JSON");
    return of->add_option("--timeline", options.timeline, "one timeline: 32 hex digits, or the name of a branch");
  };
  CLI::App* command = add_command(*group, "start", "start it");
  add_id(command);
  command->callback([&line] { line.action = [] { return start_safekeeper(options.id); }; });
  command = add_command(*group, "stop", "stop it; commits go on while a majority runs");
  add_id(command);
  add_mode(command, mode);
  command->callback([&line] { line.action = [] { return stop_safekeeper(options.id, mode); }; });
  command = add_command(*group, "list", "list safekeepers");
  command->add_flag("--json", options.as_json, "as JSON");
  command->callback([&line] { line.action = [] { return list_safekeepers(options.as_json); }; });
  command = add_command(*group, "status", "tell whether it runs and answers, and how far each timeline is");
  add_which(command);
  command->callback([&line] { line.action = [] { return safekeeper_status(options); }; });
  command = add_command(*group, "dump", "explain the files of one timeline: control file and segments; it may be running");
  add_which(command)->required();
  command->callback([&line] { line.action = [] { return dump_safekeeper(options); }; });
  command = add_command(*group, "verify", "read all WAL and report the first bad record of each timeline; it may be running");
  add_which(command);
  command->callback([&line] { line.action = [] { return verify_safekeeper(options); }; });
  static SafekeeperAddOptions add;
  command = add_command(*group, "add", "make and start another safekeeper, a spare one for now");
  command->add_option("--pg-port", add.pg_port, "port of its WAL service; a free one if not given");
  command->add_option("--http-port", add.http_port, "port of its HTTP; a free one if not given");
  command->callback([&line] { line.action = [] { return add_safekeeper(add); }; });
  static SafekeeperReplaceOptions replace;
  command = add_command(*group, "replace", "put one safekeeper in the place of another, which may be lost; commits go on");
  command->add_option("old", replace.old_id, "the one that leaves, alive or not")->required();
  command->add_option("new", replace.new_id, "the one that comes; made and started if there is none of that number")->required();
  command->add_flag("--abort", replace.abort, "undo a replacement that was not finished");
  command->callback([&line] { line.action = [] { return replace_safekeeper(replace); }; });
}

void add_pageserver_commands(CommandLine& line) {
  static StopMode mode = StopMode::kFast;
  static std::optional<uint64_t> id;
  CLI::App* group = add_group(line.app, "pageserver", "the pageservers: start and stop one, add, drain and remove one");
  const auto add = [&](const char* name, const char* description, const Action& action) {
    return add_command(*group, name, description)->callback([&line, action] { line.action = action; });
  };
  const auto with_id = [](CLI::App* command) {
    command->add_option("id", id, "which pageserver; all if not given");
    return command;
  };
  const auto restart = []() -> Status {
    HELIUM_TRY(stop_pageserver(id, mode));
    return start_pageserver(id);
  };
  with_id(add("start", "start it", [] { return start_pageserver(id); }));
  add_mode(with_id(add("stop", "stop it; clients wait until it is back", [] { return stop_pageserver(id, mode); })), mode);
  add_mode(with_id(add("restart", "stop it and start it", restart)), mode);
  with_id(add("status", "tell whether it runs and answers", [] { return pageserver_status(id); }));
  static bool as_json = false;
  add("list", "list pageservers", [] { return list_pageservers(as_json); })->add_flag("--json", as_json, "as JSON");

  static PageserverConfig added{.port = 0, .http_port = 0};
  CLI::App* command = add("add", "make and start another pageserver", [] { return add_pageserver(added); });
  command->add_option("--port", added.port, "port of its page service; a free one if not given");
  command->add_option("--http-port", added.http_port, "port of its HTTP; a free one if not given");
  add_budgets(command, added, "as the newest one", "as the newest one");
  command = add("remove", "stop one that has no tenants, and take it out of the cluster", [] { return remove_pageserver(*id); });
  command->add_option("id", id, "which pageserver")->required();

  static std::optional<uint64_t> to;
  command = add("drain", "move all its tenants to others; it may be dead", [] { return drain_pageserver(*id, to); });
  command->add_option("id", id, "which pageserver")->required();
  command->add_option("--to", to, "where they go; each to the one with the fewest tenants if not given");
  static std::string tenant_id;
  command = add_command(*line.app.get_subcommand("tenant"), "migrate", "move a tenant to another pageserver; its endpoints go on");
  add_tenant_id(command, tenant_id, "--tenant-id,tenant_id");
  command->add_option("--to", to, "the pageserver")->required();
  command->callback([&line] { line.action = [] { return migrate_tenant_command(tenant_id, *to); }; });
}

void add_broker_commands(CommandLine& line) {
  static StopMode mode = StopMode::kFast;
  CLI::App* group = add_group(line.app, "storage_broker", "the storage broker by itself");
  add_command(*group, "start", "start it")->callback([&line] { line.action = start_broker; });
  CLI::App* command = add_command(*group, "stop", "stop it; data keeps flowing between those who know each other");
  add_mode(command, mode);
  command->callback([&line] { line.action = [] { return stop_broker(mode); }; });
  add_command(*group, "status", "tell whether it runs and answers")->callback([&line] { line.action = broker_status; });
}

}  // namespace helium::cli
