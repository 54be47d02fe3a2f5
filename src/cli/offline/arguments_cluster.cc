// Declares the commands for the cluster and its daemons, and their options.
#include "cli/arguments.h"
#include "cli/offline/commands/systemd.h"
#include "cli/remote/admin_command.h"
#include "cli/offline/settings/config_commands.h"
#include "node/daemons/daemons.h"
#include "cli/offline/commands/commands.h"

namespace helium::cli {

void add_cluster_commands(CommandLine& line) {
  static InitOptions init;
  CLI::App* command = add_command(line.app, "init", "Create the directory and the configuration of a new cluster.");
  init.config.auth = init.config.pgpass = true;
  command
      ->add_option_function<std::string>(
          "--auth", [](const std::string& word) { init.config.auth = word == "on"; },
          "Whether tokens and passwords are required. With 'off', every user of this "
          "machine has full access.")
      ->check(CLI::IsMember({"on", "off"}))
      ->default_str("on");
  command
      ->add_option("--num-safekeepers", init.safekeeper_count,
                   "Number of safekeepers, which store the WAL, from 1 to 9. An odd "
                   "number is best.")
      ->capture_default_str();
  command
      ->add_option("--num-pageservers", init.pageserver_count,
                   "Number of pageservers. Each tenant is stored on one of them.")
      ->check(CLI::Range(1, 64))
      ->capture_default_str();
  add_port_option(command, "--pageserver-port", init.config.pageservers[0].port,
                  "Page service port of pageserver 1. Further pageservers use the "
                  "following ports.");
  add_port_option(command, "--pageserver-http-port", init.config.pageservers[0].http_port,
                  "HTTP port of pageserver 1. Further pageservers use the following "
                  "ports.");
  add_port_option(command, "--safekeeper-port", init.safekeeper_port,
                  "WAL service port of safekeeper 1. Further safekeepers use the "
                  "following ports.");
  add_port_option(command, "--safekeeper-http-port", init.safekeeper_http_port,
                  "HTTP port of safekeeper 1. Further safekeepers use the following "
                  "ports.");
  add_port_option(command, "--storage-broker-port", init.config.storage_broker.port, "Port of the storage broker.");
  add_port_option(command, "--storage-broker-http-port", init.config.storage_broker.http_port,
                  "HTTP port of the storage broker, for status and metrics.");
  command->add_option("--object-store", init.config.object_store,
                      "Where layer files and committed WAL are stored: a directory, s3://BUCKET/PREFIX, or "
                      "'none' to keep everything on the daemons' local disks. Default: object_store in the cluster "
                      "directory.");
  command->add_flag("--only-first", init.is_only_first, "Fail if the object store already has a cluster.");
  command
      ->add_option(
          "--isolation", init.isolation,
          "With 'tenants', each endpoint runs in its own sandbox with compute limits, and owners are superusers. "
          "Needs root. Default: 'tenants' for the cluster of the Debian package, "
          "otherwise 'none'.")
      ->envname("HELIUM_ISOLATION")
      ->check(CLI::IsMember({"none", "tenants"}));
  add_setting_options(*command, init.config);
  command->callback([&line, command] {
    // Even the default port is a choice if the user names it.
    init.config.control.listen.are_chosen = command->count("--api-port") > 0;
    init.config.proxy.listen.are_chosen = command->count("--proxy-port") > 0;
    line.action = [] { return init_cluster(init); };
  });

  static bool without_endpoints = false;
  command =
      add_command(line.app, "start",
                  "Start the cluster: the storage daemons (broker, pageservers and safekeepers), the API, the proxy, "
                  "and the endpoints that were running before.");
  command->add_flag("--no-endpoints", without_endpoints,
                    "Start only storage and the control plane, which then does no work of its own, such as purges.");
  command->callback([&line] {
    line.action = []() -> Status {
      HELIUM_TRY(start_cluster_and_unit(!without_endpoints));
      return without_endpoints ? Status() : print_next_steps();
    };
  });

  static node::StopMode mode = node::StopMode::kFast;
  command = add_command(line.app, "stop", "Stop all endpoints and daemons of the cluster.");
  add_stop_mode_option(command, mode);
  command->callback([&line] {
    state::Cluster::ignores_invalid_edits = true;
    line.action = [] { return stop_cluster_and_unit(mode); };
  });
}

void add_safekeeper_commands(CommandLine& line) {
  static node::StopMode mode = node::StopMode::kFast;
  static SafekeeperOptions options;
  CLI::App* group =
      add_group(admin_group(line), "safekeeper", "Manage and inspect the safekeepers, which store the WAL.");
  const auto add_id = [](CLI::App* subcommand) {
    subcommand->add_option("id", options.id, "ID of the safekeeper.")->capture_default_str();
  };
  const auto add_timeline_options = [&](CLI::App* subcommand) {
    add_id(subcommand);
    add_project_option(subcommand, options.tenant_id);
    subcommand->add_flag("--json", options.as_json, "Print the output as JSON.");
    return subcommand->add_option("--timeline", options.timeline,
                                  "Timeline to inspect: a timeline ID (32 hex digits) or a branch name.");
  };
  CLI::App* command = add_command(*group, "start", "Start a safekeeper.");
  add_id(command);
  command->callback([&line] { line.action = [] { return start_safekeeper(options.id); }; });
  command = add_command(*group, "stop",
                        "Stop a safekeeper. Commits continue as long as a majority of the "
                        "safekeepers is running.");
  add_id(command);
  add_stop_mode_option(command, mode);
  command->callback([&line] { line.action = [] { return stop_safekeeper(options.id, mode); }; });
  command = add_command(*group, "list", "List all safekeepers.");
  command->add_flag("--json", options.as_json, "Print the output as JSON.");
  command->callback([&line] { line.action = [] { return list_safekeepers(options.as_json); }; });
  command = add_command(*group, "status",
                        "Show whether a safekeeper is running, and the WAL positions of its "
                        "timelines.");
  add_timeline_options(command);
  command->callback([&line] { line.action = [] { return safekeeper_status(options); }; });
  command = add_command(*group, "dump",
                        "Describe the control file and WAL segments of one timeline on a safekeeper. "
                        "The safekeeper may be running.");
  add_timeline_options(command)->required();
  command->callback([&line] { line.action = [] { return dump_safekeeper(options); }; });
  command = add_command(*group, "verify",
                        "Read all WAL on a safekeeper, and report the first invalid record of each "
                        "timeline. The safekeeper may be running.");
  add_timeline_options(command);
  command->callback([&line] { line.action = [] { return verify_safekeeper(options); }; });
  static control::SafekeeperAddOptions add;
  command = add_command(*group, "add",
                        "Create and start a spare safekeeper, for use with 'helium admin safekeeper "
                        "replace'.");
  command->add_option("--pg-port", add.pg_port, "WAL service port of the new safekeeper. Default: a free port.");
  command->add_option("--http-port", add.http_port, "HTTP port of the new safekeeper. Default: a free port.");
  set_action(line, command, HELIUM_ADMIN_ACTION(add_safekeeper, add.pg_port, add.http_port));
  static control::SafekeeperReplaceOptions replace;
  command = add_command(*group, "replace", "Replace a safekeeper with another one while commits continue.");
  command->add_option("old", replace.old_id, "ID of the safekeeper to replace. It does not need to be running.")
      ->required();
  command
      ->add_option("new", replace.new_id,
                   "ID of the replacement. If no safekeeper has this ID, one is created "
                   "and started.")
      ->required();
  command->add_flag("--abort", replace.abort, "Undo an unfinished replacement.");
  set_action(line, command, HELIUM_ADMIN_ACTION(replace_safekeeper, replace.old_id, replace.new_id, replace.abort));
}

void add_pageserver_commands(CommandLine& line) {
  static node::StopMode mode = node::StopMode::kFast;
  static std::optional<uint64_t> id;
  CLI::App* group =
      add_group(admin_group(line), "pageserver", "Manage the pageservers, which store the pages of all branches.");
  const auto add = [&](const char* name, const char* description, const auto& action) {
    return add_action(line, *group, name, description, action);
  };
  const auto with_id = [](CLI::App* command) {
    command->add_option("id", id, "ID of the pageserver. Default: all pageservers.");
    return command;
  };
  const auto restart = []() -> Status {
    HELIUM_TRY(stop_pageserver(id, mode));
    return start_pageserver(id);
  };
  with_id(add("start", "Start one or all pageservers.", [] { return start_pageserver(id); }));
  add_stop_mode_option(with_id(add("stop",
                                   "Stop one or all pageservers. Queries that need an uncached page wait until the "
                                   "pageserver is running again.",
                                   [] { return stop_pageserver(id, mode); })),
                       mode);
  add_stop_mode_option(with_id(add("restart", "Restart one or all pageservers.", restart)), mode);
  with_id(add("status", "Show whether one or all pageservers are running and responding.",
              [] { return pageserver_status(id); }));
  static bool as_json = false;
  add("list", "List all pageservers.", [] {
    return list_pageservers(as_json);
  })->add_flag("--json", as_json, "Print the output as JSON.");

  static admin::PageserverOptions added;
  CLI::App* command =
      add("add", "Create and start an additional pageserver.", HELIUM_ADMIN_ACTION(add_pageserver, added));
  command->add_option("--port", added.port, "Page service port of the new pageserver. Default: a free port.");
  command->add_option("--http-port", added.http_port, "HTTP port of the new pageserver. Default: a free port.");
  for (const auto& [name, budget] : {std::pair{"disk-budget", &added.disk_budget},
                                     {"memory-budget", &added.memory_budget},
                                     {"job-budget", &added.job_budget}}) {
    command->add_option(fmt::format("--{}", name), *budget,
                        "As for 'helium init'. Default: the value of the most recently added pageserver.");
  }
  command = add("remove", "Stop a pageserver and remove it from the cluster. It must not have any tenants.",
                HELIUM_ADMIN_ACTION(remove_pageserver, *id));
  command->add_option("id", id, "ID of the pageserver.")->required();

  static std::optional<uint64_t> to;
  command = add("drain",
                "Move all tenants of a pageserver to other pageservers. The pageserver does not need to be "
                "running.",
                HELIUM_ADMIN_ACTION(drain_pageserver, *id, to));
  command->add_option("id", id, "ID of the pageserver.")->required();
  command->add_option("--to", to,
                      "ID of the pageserver to move the tenants to. Default: for each tenant, the "
                      "pageserver with the fewest tenants.");
  static std::string tenant_id;
  command = add_command(*line.app.get_subcommand("tenant"), "migrate",
                        "Move a tenant to another pageserver. Its endpoints keep running.");
  add_project_option(command, tenant_id, "tenant_id");
  command->add_option("--to", to, "ID of the pageserver to move the tenant to.")->required();
  set_action(line, command, HELIUM_ADMIN_ACTION(migrate_tenant, tenant_id, *to));
}

void add_broker_commands(CommandLine& line) {
  static node::StopMode mode = node::StopMode::kFast;
  CLI::App* group = add_group(admin_group(line), "storage_broker",
                              "Manage the storage broker, through which pageservers and safekeepers "
                              "find each other.");
  add_command(*group, "start", "Start the storage broker.")->callback([&line] { line.action = start_broker; });
  CLI::App* command = add_command(*group, "stop",
                                  "Stop the storage broker. Daemons that have already found each other "
                                  "keep exchanging data.");
  add_stop_mode_option(command, mode);
  command->callback([&line] { line.action = [] { return stop_broker(mode); }; });
  add_command(*group, "status", "Show whether the storage broker is running and responding.")->callback([&line] {
    line.action = broker_status;
  });
}

void add_layer_commands(CommandLine& line) {
  static std::string tenant_id;
  CLI::App* command = add_command(admin_group(line), "fsck",
                                  "Read and check all of a tenant's layer files in the object store. The cluster "
                                  "does not need to be running.");
  add_project_option(command, tenant_id);
  command->callback([&line] { line.action = [] { return fsck_tenant(tenant_id); }; });

  static std::vector<std::string> files;
  static bool with_entries = false;
  command = add_command(*add_group(admin_group(line), "layer", "Inspect the pageserver's layer files."), "dump",
                        "Print and check the contents of layer files or timeline index files.");
  command->add_option("file", files, "Paths of the layer files or index files.")->required();
  command->add_flag("-e,--entries", with_entries, "Also list every entry with its key, LSN, kind and size.");
  command->callback([&line] { line.action = [] { return dump_layers(files, with_entries); }; });
}

}  // namespace helium::cli
