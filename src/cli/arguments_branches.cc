// Declares the commands for tenants and branches, and their options.
#include "cli/arguments.h"
#include "cli/commands/transfer.h"

namespace helium::cli {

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
  command->callback([&line] { line.action = [] { return on_the_cluster(branch_timeline, branch); }; });

  static std::string tenant_id;
  static bool as_json = false;
  command = add_command(*group, "list", "show the tree of branches");
  add_tenant_id(command, tenant_id);
  command->add_flag("--json", as_json, "as JSON");
  command->callback([&line] { line.action = [] { return list_timelines(tenant_id, as_json); }; });

  static std::string rebuilt;
  command = add_command(*group, "rebuild",
                        "make what the pageserver has of a branch, and of its branches, anew from WAL (docs/operations/verify.md)");
  command->add_option("name", rebuilt, "the branch")->required();
  add_tenant_id(command, tenant_id);
  command->callback([&line] { line.action = [] { return rebuild_timeline(rebuilt, tenant_id); }; });
}

void add_transfer_commands(CommandLine& line) {
  CLI::App& timeline = *line.app.get_subcommand("timeline");
  static ImportOptions in;
  CLI::App* command = add_command(timeline, "import", "make a branch of a stock PostgreSQL cluster (docs/guides/import-export.md)");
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

}  // namespace helium::cli
