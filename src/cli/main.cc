// helium: the command line. Commands and options are declared here; what they do is in commands.h.
//
// Exit status: 0 done, 1 it failed (one line on stderr says what to do), 2 wrong usage.

#include <sys/stat.h>

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <csignal>
#include <cstdlib>

#include "cli/commands.h"
#include "cli/commands_transfer.h"
#include "cli/safekeeper_change.h"
#include "cluster/suggest.h"

namespace helium::cli {
namespace {

// Each leaf command leaves here what main() then runs, after all arguments have been checked.
using Action = std::function<Status()>;

struct CommandLine {
  CLI::App app{"Helium: serverless, branchable PostgreSQL on one machine.\n"
               "State lives in .helium in the current directory, or in $HELIUM_REPO_DIR.",
               "helium"};
  Action action;
};

CLI::App* add_command(CLI::App& parent, const std::string& name, const std::string& description) {
  CLI::App* command = parent.add_subcommand(name, description);
  command->set_help_flag("-h,--help", "print this help");
  return command;
}

CLI::App* add_group(CLI::App& parent, const std::string& name, const std::string& description) {
  CLI::App* group = add_command(parent, name, description);
  group->require_subcommand(1);
  return group;
}

void add_mode(CLI::App* command, StopMode& mode) {
  command
      ->add_option_function<std::string>(
          "-m,--mode",
          [&mode](const std::string& text) {
            if (text != "fast" && text != "immediate") {
              throw CLI::ValidationError(fmt::format("-m {}: choose 'fast' or 'immediate'", text));
            }
            mode = text == "fast" ? StopMode::kFast : StopMode::kImmediate;
          },
          "fast: end cleanly; immediate: end at once, nothing acknowledged is lost")
      ->type_name("fast|immediate")
      ->default_str("fast");
}

void add_port(CLI::App* command, const std::string& name, uint16_t& port, const std::string& description) {
  command->add_option(name, port, description)->check(CLI::Range(1, 65535).description("PORT"))->capture_default_str();
}

void add_new_cluster(CLI::App* command, NewCluster& cluster) {
  command->add_option("--pg-version", cluster.pg_version, "major version of PostgreSQL, 14 to 18")->capture_default_str();
  CLI::Option* on = command->add_flag_callback("--data-checksums", [&cluster] { cluster.data_checksums = true; },
                                               "pages have checksums; that is so from 18 on if nothing is said");
  command->add_flag_callback("--no-data-checksums", [&cluster] { cluster.data_checksums = false; }, "they have none")
      ->excludes(on);
}

// A shell variable that is not set must not mean "now", or the default tenant.
CLI::Option* not_empty(CLI::Option* option) {
  return option->check([](const std::string& text) { return std::string(text.empty() ? "it is empty" : ""); });
}

void add_tenant_id(CLI::App* command, std::string& tenant_id, const std::string& option = "--tenant-id") {
  not_empty(command->add_option(option, tenant_id, "the tenant; the default one if not given"));
}

void add_moment(CLI::App* command, const std::string& lsn_option, Moment& moment) {
  CLI::Option* lsn = command->add_option(lsn_option, moment.lsn,
                                         "position in the WAL (0/16F9A00), rounded down to the end of a transaction; "
                                         "without it or --at: everything acknowledged so far");
  not_empty(command->add_option("--at", moment.time, "a time, with its zone: '2026-11-22 06:00:00+00'"))->excludes(not_empty(lsn));
}

void add_budgets(CLI::App* command, PageserverConfig& pageserver, const std::string& usual_disk, const std::string& usual_memory) {
  command->add_option("--disk-budget", pageserver.disk_budget,
                      "how much of the layers stays on a pageserver's disk, like 100GB; without it, " + usual_disk);
  command->add_option("--memory-budget", pageserver.memory_budget,
                      "a pageserver's memory for WAL that is not in layers yet; without it, " + usual_memory);
  command->add_option("--job-budget", pageserver.job_budget,
                      "what a pageserver's compaction writes a second, before compression, like 256MB; 0: no limit");
}

void add_cluster_commands(CommandLine& line) {
  static InitOptions init;
  CLI::App* command = add_command(line.app, "init", "create a cluster: its folder and its configuration");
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
  add_budgets(command, init.pageserver, "all", "1GB");
  command->callback([&line] { line.action = [] { return init_cluster(init); }; });

  static bool without_endpoints = false;
  command = add_command(line.app, "start", "start the storage daemons (broker, pageservers, safekeepers) and the endpoints that ran");
  command->add_flag("--no-endpoints", without_endpoints, "only the storage daemons");
  command->callback([&line] { line.action = [] { return start_cluster(!without_endpoints); }; });

  static StopMode mode = StopMode::kFast;
  command = add_command(line.app, "stop", "stop all endpoints and all storage daemons");
  add_mode(command, mode);
  command->callback([&line] { line.action = [] { return stop_cluster(mode); }; });
}

void add_tenant_commands(CommandLine& line) {
  CLI::App* group = add_group(line.app, "tenant", "tenants, and how much history they keep (a tenant owns branches)");

  static TenantCreateOptions create;
  CLI::App* command = add_command(*group, "create", "create a tenant with a first branch 'main'");
  command->add_option("--tenant-id", create.tenant_id, "32 hex digits; a new one if not given");
  command->add_option("--timeline-id", create.timeline_id, "32 hex digits for the first branch; a new one if not given");
  add_new_cluster(command, create.cluster);
  command->add_option("--pageserver", create.pageserver, "which pageserver has it; the one with the fewest tenants if not given");
  command->add_flag("--set-default", create.set_default, "use this tenant where no --tenant-id is given");
  command->callback([&line] { line.action = [] { return create_tenant_command(create); }; });

  static bool as_json = false;
  command = add_command(*group, "list", "list tenants");
  command->add_flag("--json", as_json, "as JSON");
  command->callback([&line] { line.action = [] { return list_tenants(as_json); }; });

  static std::string id;
  command = add_command(*group, "set-default", "choose the tenant that commands use without --tenant-id");
  command->add_option("--tenant-id,tenant_id", id, "the tenant")->required();
  command->callback([&line] { line.action = [] { return set_default_tenant(id); }; });
}

void add_timeline_commands(CommandLine& line) {
  CLI::App* group =
      add_group(line.app, "timeline", "create, list, restore and delete branches (a branch is a timeline with a name)");

  static TimelineCreateOptions create;
  CLI::App* command = add_command(*group, "create", "create a branch with no ancestor: an empty PostgreSQL cluster");
  command->add_option("--branch-name", create.branch_name, "its name")->required();
  add_tenant_id(command, create.tenant_id);
  command->add_option("--timeline-id", create.timeline_id, "32 hex digits; a new one if not given");
  add_new_cluster(command, create.cluster);
  command->callback([&line] { line.action = [] { return create_timeline_command(create); }; });

  static BranchOptions branch;
  command = add_command(*group, "branch", "branch off another branch, now or at an earlier time or LSN");
  command->add_option("--branch-name", branch.branch_name, "name of the new branch")->required();
  command->add_option("--ancestor-branch-name", branch.ancestor_branch_name, "where it leaves from")->capture_default_str();
  add_moment(command, "--ancestor-start-lsn", branch.moment);
  add_tenant_id(command, branch.tenant_id);
  command->add_option("--timeline-id", branch.timeline_id, "32 hex digits; a new one if not given");
  command->callback([&line] { line.action = [] { return branch_timeline(branch); }; });

  static std::string tenant_id;
  static bool as_json = false;
  command = add_command(*group, "list", "show the tree of branches");
  add_tenant_id(command, tenant_id);
  command->add_flag("--json", as_json, "as JSON");
  command->callback([&line] { line.action = [] { return list_timelines(tenant_id, as_json); }; });

  static std::string rebuilt;
  command = add_command(*group, "rebuild",
                        "make what the pageserver has of a branch, and of its branches, anew from WAL (docs/verify.md)");
  command->add_option("name", rebuilt, "the branch")->required();
  add_tenant_id(command, tenant_id);
  command->callback([&line] { line.action = [] { return rebuild_timeline(rebuilt, tenant_id); }; });
}

void add_transfer_commands(CommandLine& line) {
  CLI::App& timeline = *line.app.get_subcommand("timeline");
  static ImportOptions in;
  CLI::App* command = add_command(timeline, "import", "make a branch of a stock PostgreSQL cluster (docs/import_export.md)");
  CLI::Option* from = command->add_option("--from", in.from, "a stopped data directory, or a base backup: its folder or its base.tar");
  not_empty(command->add_option("--from-server", in.from_server, "a running server: 'host=HOST port=PORT user=USER', or a URI"))
      ->excludes(not_empty(from));
  command->add_option("--branch-name,--branch", in.branch_name, "name of the new branch")->capture_default_str();
  add_tenant_id(command, in.tenant_id);
  command->callback([&line] {
    if (in.from.empty() && in.from_server.empty()) throw CLI::RequiredError("--from or --from-server");
    line.action = [] { return import_timeline(in); };
  });

  static ExportOptions out;
  command = add_command(timeline, "export", "write a branch as a data directory that stock PostgreSQL starts on");
  not_empty(command->add_option("--to", out.to, "a new or empty folder"))->required();
  not_empty(command->add_option("--branch-name,--branch", out.branch_name, "the branch"))->capture_default_str();
  add_moment(command, "--lsn", out.moment);
  add_tenant_id(command, out.tenant_id);
  command->callback([&line] { line.action = [] { return export_timeline(out); }; });
}

void add_history_commands(CommandLine& line) {
  CLI::App &tenant = *line.app.get_subcommand("tenant"), &timeline = *line.app.get_subcommand("timeline");
  static TenantConfigOptions config;
  CLI::App* command = add_command(tenant, "config", "show or change how much history is kept");
  add_tenant_id(command, config.tenant_id);
  not_empty(command->add_option("--pitr-interval", config.pitr_interval,
                                "so far back one can branch and restore: 7d, 36h, 0. What is given up is gone"));
  not_empty(command->add_option("--pitr-max-size", config.pitr_max_size,
                                "or so much WAL of each branch, if that is less, but an hour at least: 100GB; 0: no limit"));
  command->add_flag("--json", config.as_json, "as JSON");
  command->callback([&line] { line.action = [] { return configure_tenant(config); }; });

  static BranchName which;
  static bool images = false, as_json = false;
  const auto add_for_branches = [](CLI::App& group, const std::string& name, const std::string& description) {
    CLI::App* added = add_command(group, name, description);
    added->add_option("--branch-name,name", which.name, "only this branch");
    add_tenant_id(added, which.tenant_id);
    return added;
  };
  command = add_for_branches(tenant, "gc", "give up now what lies before the window of history; else that happens by itself");
  command->callback([&line] { line.action = [] { return tidy_tenant(which, Tidy::kGc); }; });
  command = add_for_branches(tenant, "compact", "merge the newest layers now; else that happens by itself");
  command->add_flag("--images", images,
                    "and make images wherever something has changed; a branch gets its own copy of those pages");
  command->callback([&line] { line.action = [] { return tidy_tenant(which, images ? Tidy::kImages : Tidy::kCompact); }; });
  command = add_for_branches(timeline, "size", "how large each branch is, and what its own layers take");
  command->add_flag("--json", as_json, "as JSON");
  command->callback([&line] { line.action = [] { return show_sizes(which, as_json); }; });
  command = add_for_branches(timeline, "evict", "take layers off the pageserver's disk; the object store keeps them");
  command->callback([&line] { line.action = [] { return evict_timeline(which); }; });

  static BranchName one{.name = "main"};
  static std::string time;
  command = add_command(timeline, "lsn-at", "where a branch stood at a time");
  not_empty(command->add_option("time", time, "with its zone: '2026-11-22 06:00:00+00'"))->required();
  not_empty(command->add_option("--branch-name", one.name, "the branch"))->capture_default_str();
  add_tenant_id(command, one.tenant_id);
  command->callback([&line] { line.action = [] { return show_lsn_at(one, time); }; });
}

void add_lifecycle_commands(CommandLine& line) {
  CLI::App &tenant = *line.app.get_subcommand("tenant"), &timeline = *line.app.get_subcommand("timeline");
  static RestoreOptions options;
  const auto add_for_branch = [&](const std::string& name, const std::string& description,
                                  const char* which = "the branch; its endpoints must be stopped") {
    CLI::App* added = add_command(timeline, name, description);
    added->add_option("--branch-name,name", options.branch.name, which)->required();
    add_tenant_id(added, options.branch.tenant_id);
    return added;
  };
  CLI::App* command = add_for_branch("restore", "set a branch back in time; what it was is kept under another name");
  add_moment(command, "--lsn", options.moment);
  not_empty(command->add_option("--from", options.from, "take the history of this branch instead of its own"));
  command->callback([&line] {
    if (options.moment.lsn.empty() && options.moment.time.empty() && options.from.empty())
      throw CLI::RequiredError("--at, --lsn or --from");
    line.action = [] { return restore_timeline(options); };
  });
  command = add_for_branch("reset", "make a branch what its parent is now; what it was is kept under another name");
  command->callback([&line] { line.action = [] { return restore_timeline({.branch = options.branch, .to_parent = true}); }; });
  command = add_for_branch("delete", "delete a branch with its endpoints, for good");
  command->callback([&line] { line.action = [] { return delete_timeline_command(options.branch); }; });
  command = add_for_branch("archive", "put a branch to rest in the object store, with all its history; a start brings it back");
  command->callback([&line] { line.action = [] { return set_timeline_archived(options.branch, true); }; });
  command = add_for_branch("unarchive", "bring an archived branch back to the pageserver's disk", "the branch");
  command->callback([&line] { line.action = [] { return set_timeline_archived(options.branch, false); }; });
  command = add_for_branch("promote", "make a branch stand by itself, so that its ancestor can be deleted", "the branch");
  command->callback([&line] { line.action = [] { return promote_timeline(options.branch); }; });

  static std::string id;
  command = add_command(tenant, "detach", "take a tenant off the pageserver; it stays in the object store");
  add_tenant_id(command, id, "--tenant-id,tenant_id");
  command->callback([&line] { line.action = [] { return set_tenant_attached(id, false); }; });
  command = add_command(tenant, "attach", "take a tenant from the object store, whichever pageserver had it");
  add_tenant_id(command, id, "--tenant-id,tenant_id");
  command->callback([&line] { line.action = [] { return set_tenant_attached(id, true); }; });
  command = add_command(tenant, "delete", "delete a tenant with all its branches and endpoints, for good");
  command->add_option("--tenant-id,tenant_id", id, "the tenant")->required();
  command->callback([&line] { line.action = [] { return delete_tenant_command(id); }; });
}

void add_layer_commands(CommandLine& line) {
  static std::string tenant_id;
  CLI::App* command =
      add_command(line.app, "fsck", "read and check all layers that the object store has of a tenant; nothing needs to run");
  add_tenant_id(command, tenant_id);
  command->callback([&line] { line.action = [] { return fsck_tenant(tenant_id); }; });

  static std::vector<std::string> files;
  static bool with_entries = false;
  command = add_command(*add_group(line.app, "layer", "the pageserver's files"), "dump",
                        "list what a layer file or a timeline's index holds, and check it");
  command->add_option("file", files, "layer files or index files")->required();
  command->add_flag("-e,--entries", with_entries, "list every version: key, LSN, kind, size");
  command->callback([&line] { line.action = [] { return dump_layers(files, with_entries); }; });
}

void add_cache_size(CLI::App* command, std::string& size) {
  command->add_option("--cache-size", size,
                      "disk for its cache of pages, like 1GB; 'auto' (the default): a quarter of what is free");
}

void add_backpressure(CLI::App* command, std::vector<std::string>& limits) {
  command
      ->add_option("--backpressure", limits,
                   "at which lag of the pageserver writers begin to be slowed, and are all but stopped, or LAG=off (may be "
                   "repeated); usually received=64MB:512MB, flushed=1GB:8GB, uploaded=8GB:64GB")
      ->type_name("LAG=SOFT:HARD")
      ->allow_extra_args(false);
}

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
  command->callback([&line] { line.action = [] { return create_endpoint(create); }; });

  static EndpointSetOptions set;
  command = add_command(*group, "set", "change an endpoint's settings and ports; in force from its next start on");
  command->add_option("name", set.name, "the endpoint")->required();
  command->add_option("-c", set.settings, "a PostgreSQL setting, name=value (may be repeated)")->allow_extra_args(false);
  command->add_option("--unset", set.unset, "the name of a setting that it had (may be repeated)")->allow_extra_args(false);
  command->add_option("--pg-port,--port", set.pg_port, "port for clients")->check(CLI::Range(1, 65535).description("PORT"));
  command->add_option("--http-port", set.http_port, "port for status and metrics")->check(CLI::Range(1, 65535).description("PORT"));
  add_backpressure(command, set.backpressure);
  add_cache_size(command, set.cache_size);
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
  command->callback([&line] {
    if (name.empty() && !all) throw CLI::RequiredError("name");
    line.action = [] { return all ? start_all_endpoints() : start_endpoint(name, take_over, warmth); };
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

void add_verify_command(CommandLine& line) {
  static VerifyOptions verify;
  static bool records_only = false, pages_only = false;
  CLI::App* command = add_command(line.app, "verify",
                                  "compare storage with PostgreSQL: each record's page image, each page; exit status 1 if they differ");
  command->add_option("name", verify.name, "an endpoint (a running one's pages are compared too), or else a branch")->required();
  command->add_option("--tenant-id", verify.tenant_id, "the tenant of a branch; the default one if not given");
  command->add_option("--from", verify.from_lsn, "WAL from here on, rounded down; the branch's start if not given");
  command->add_option("--to", verify.to_lsn, "WAL up to here, pages at it; the branch's end if not given");
  CLI::Option* records = command->add_flag("--records", records_only, "only the records");
  command->add_flag("--pages", pages_only, "only the pages")->excludes(records);
  command->add_flag("--json", verify.as_json, "as JSON");
  command->callback([&line] {
    line.action = [] {
      verify.records = !pages_only;
      verify.pages = !records_only;
      return verify_command(verify);
    };
  });
}

// The deepest command that was named, for "helium endpoint create --help".
std::string command_path(const CLI::App& app) {
  for (const CLI::App* command : app.get_subcommands()) return app.get_name() + " " + command_path(*command);
  return app.get_name();
}

void collect_paths(const CLI::App& app, const std::string& prefix, std::vector<std::string>& paths) {
  for (const CLI::App* command : app.get_subcommands([](const CLI::App*) { return true; })) {
    const std::string path = prefix.empty() ? command->get_name() : prefix + " " + command->get_name();
    paths.push_back(path);
    collect_paths(*command, path, paths);
  }
}

const CLI::App* find_command(const CLI::App& app, std::string_view word) {
  for (const CLI::App* command : app.get_subcommands([](const CLI::App*) { return true; })) {
    if (command->get_name() == word) return command;
  }
  return nullptr;
}

// What to say about a word that is no command of the group that it stands in; nothing when all words are known.
std::optional<std::string> describe_unknown_command(const CLI::App& app, const std::vector<std::string>& arguments) {
  const CLI::App* group = &app;
  std::string path;
  for (const std::string& word : arguments) {
    if (word.starts_with('-')) return std::nullopt;
    const CLI::App* command = find_command(*group, word);
    if (command != nullptr) {
      group = command;
      path += word + " ";
      if (group->get_subcommands([](const CLI::App*) { return true; }).empty()) return std::nullopt;
      continue;
    }
    std::string text = fmt::format("unknown command '{}{}'", path, word);
    if (word == "psql") return text + "; 'helium endpoint list' shows the address of each endpoint, psql -h HOST -p PORT -U cloud_admin postgres connects";
    std::vector<std::string> paths;
    collect_paths(*group, "", paths);
    std::vector<std::string> meant = similar_commands(word, paths);
    if (meant.empty() && group != &app) {  // 'helium endpoint branch'
      paths.clear();
      collect_paths(app, "", paths);
      meant = similar_commands(word, paths);
      path.clear();
    }
    for (std::string& each : meant) each = "helium " + path + each;
    if (!meant.empty()) text += "; did you mean " + join_alternatives(meant) + "?";
    return text;
  }
  return std::nullopt;
}

// "--safekeper-port" of `helium init`: did you mean '--safekeeper-port'?
std::string describe_unknown_option(const CLI::App& app, const std::string& what) {
  const CLI::App* command = &app;
  while (!command->get_subcommands().empty()) command = command->get_subcommands().front();
  const size_t at = what.find("--");
  if (at == std::string::npos) return "";
  const std::string option = what.substr(at, what.find_first_of(" =", at) - at);
  std::vector<std::string> names;
  for (const CLI::Option* each : command->get_options()) {
    for (const std::string& name : each->get_lnames()) names.push_back("--" + name);
  }
  const std::vector<std::string> meant = similar_words(option, names);
  return meant.empty() ? "" : "; did you mean " + join_alternatives(meant) + "?";
}

int report_usage(const CLI::App& app, const CLI::ParseError& error, const std::vector<std::string>& arguments) {
  if (error.get_exit_code() == 0) return app.exit(error);  // --help, --version
  if (const std::optional<std::string> unknown = describe_unknown_command(app, arguments)) {
    fmt::print(stderr, "error: {} See '{} --help'\n", unknown->ends_with('?') ? *unknown : *unknown + ".", command_path(app));
    return 2;
  }
  std::string what = error.what();
  if (dynamic_cast<const CLI::ExtrasError*>(&error) != nullptr) what += describe_unknown_option(app, what);
  what = what.substr(0, what.find('\n'));
  fmt::print(stderr, "error: {}; see '{} --help'\n", what, command_path(app));
  return 2;
}

int run(int argc, char** argv) {
  CommandLine line;
  line.app.set_help_flag("-h,--help", "print this help");
  line.app.set_version_flag("--version", "helium " HELIUM_VERSION);
  line.app.require_subcommand(1);
  add_cluster_commands(line);
  add_tenant_commands(line);
  add_timeline_commands(line);
  add_transfer_commands(line);
  add_history_commands(line);
  add_lifecycle_commands(line);
  add_endpoint_commands(line);
  add_safekeeper_commands(line);
  add_pageserver_commands(line);
  add_broker_commands(line);
  add_verify_command(line);
  add_layer_commands(line);
  try {
    line.app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return report_usage(line.app, error, std::vector<std::string>(argv + 1, argv + argc));
  }
  const Status status = line.action();
  if (status) return 0;
  std::fflush(stdout);
  fmt::print(stderr, "error: {}\n", status.error().message);
  return 1;
}

}  // namespace
}  // namespace helium::cli

int main(int argc, char** argv) {
  ::umask(0077);  // a cluster is nobody else's to read
  std::signal(SIGPIPE, SIG_IGN);
  const int status = helium::cli::run(argc, argv);
  std::fflush(stdout);
  // A thread may still wait for a silent safekeeper: end without destructors under its feet.
  std::_Exit(status);
}
