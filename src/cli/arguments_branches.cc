// Declares the commands for tenants and branches, and their options.
#include "cli/arguments.h"
#include "cli/prompt.h"
#include "cli/remote/admin_command.h"

namespace helium::cli {

void add_tenant_commands(CommandLine& line) {
  CLI::App* group = add_group(line.app, "tenant",
                              "Manage tenants and their history retention. A tenant is a project: a "
                              "set of branches.");

  static admin::TenantCreateOptions create;
  CLI::App* command = add_command(*group, "create", "Create a tenant with an initial branch named 'main'.");
  command->add_option("--tenant-id", create.tenant_id, "ID of the new tenant, as 32 hex digits. Default: a random ID.");
  command->add_option("--timeline-id", create.timeline_id,
                      "Timeline ID of the initial branch, as 32 hex digits. Default: a "
                      "random ID.");
  add_initdb_options(command, create.cluster);
  command->add_option("--pageserver", create.pageserver,
                      "ID of the pageserver that stores the tenant. Default: the pageserver "
                      "with the fewest tenants.");
  command->add_flag("--set-default", create.set_default,
                    "Make this the default tenant, which commands use if --tenant-id is "
                    "not given.");
  set_action(line, command, HELIUM_ADMIN_ACTION(create_tenant, create));

  static bool as_json = false;
  command = add_command(*group, "list", "List all tenants.");
  command->add_flag("--json", as_json, "Print the output as JSON.");
  set_action(line, command, HELIUM_ADMIN_ACTION(list_tenants, as_json));

  static std::string id;
  command = add_command(*group, "set-default",
                        "Set the default tenant, which commands use if --tenant-id is not "
                        "given.");
  command->add_option("--project,--tenant-id,tenant_id", id, "Name or ID of the project.")->required();
  set_action(line, command, HELIUM_ADMIN_ACTION(set_default_tenant, id));
}

void add_timeline_commands(CommandLine& line) {
  CLI::App* group = add_group(line.app, "timeline",
                              "Create, list, restore and delete branches. A timeline is the storage of a "
                              "branch.");

  static admin::TimelineCreateOptions create;
  CLI::App* command = add_command(*group, "create",
                                  "Create a branch that has no parent and contains an empty PostgreSQL "
                                  "cluster.");
  command->add_option("--branch-name", create.branch_name, "Name of the new branch.")->required();
  add_project_option(command, create.tenant_id);
  command->add_option("--timeline-id", create.timeline_id,
                      "Timeline ID of the new branch, as 32 hex digits. Default: a random ID.");
  add_initdb_options(command, create.cluster);
  set_action(line, command, HELIUM_ADMIN_ACTION(create_timeline, create));

  static admin::BranchOptions branch;
  command = add_command(*group, "branch",
                        "Create a branch from the current state of another branch, or from an "
                        "earlier time or LSN.");
  command->add_option("--branch-name", branch.branch_name, "Name of the new branch.")->required();
  command->add_option("--ancestor-branch-name", branch.ancestor_branch_name, "Name of the parent branch.")
      ->capture_default_str();
  add_point_in_time_options(command, "--ancestor-start-lsn", branch.moment);
  add_project_option(command, branch.tenant_id);
  command->add_option("--timeline-id", branch.timeline_id,
                      "Timeline ID of the new branch, as 32 hex digits. Default: a random ID.");
  set_action(line, command, HELIUM_ADMIN_ACTION(branch_timeline, branch));

  static std::string tenant_id;
  static bool as_json = false;
  command = add_command(*group, "list", "Show a tenant's branches as a tree.");
  add_project_option(command, tenant_id);
  command->add_flag("--json", as_json, "Print the output as JSON.");
  set_action(line, command, HELIUM_ADMIN_ACTION(list_timelines, tenant_id, as_json));

  static std::string rebuild_branch_name;
  command = add_command(*group, "rebuild",
                        "Discard the pageserver's data for a branch and its descendants, and rebuild it from WAL. "
                        "See docs/operations/verify.md.");
  command->add_option("name", rebuild_branch_name, "Name of the branch.")->required();
  add_project_option(command, tenant_id);
  set_action(line, command, HELIUM_ADMIN_ACTION(rebuild_timeline, rebuild_branch_name, tenant_id));
}

void add_history_commands(CommandLine& line) {
  CLI::App &tenant = *line.app.get_subcommand("tenant"), &timeline = *line.app.get_subcommand("timeline");
  static admin::TenantConfigOptions config;
  CLI::App* command = add_command(tenant, "config", "Show or change a tenant's history retention settings.");
  add_project_option(command, config.tenant_id);
  not_empty(command->add_option("--pitr-interval", config.pitr_interval,
                                "Retention period: how far back you can branch and restore, for example 7d, 36h or "
                                "0. Older history is deleted permanently."));
  not_empty(command->add_option("--pitr-max-size", config.pitr_max_size,
                                "Maximum WAL to keep per branch, for example 100GB. This limit never reduces the "
                                "history to less than one hour. 0 means no limit."));
  command->add_flag("--json", config.as_json, "Print the output as JSON.");
  set_action(line, command, HELIUM_ADMIN_ACTION(configure_tenant, config));

  static admin::BranchSelector selection;
  static bool images = false, as_json = false;
  const auto add_multi_branch_command = [](CLI::App& group, const std::string& name, const std::string& description) {
    CLI::App* added = add_command(group, name, description);
    added->add_option("--branch-name,name", selection.name, "Name of the branch. Default: all branches of the tenant.");
    add_project_option(added, selection.tenant_id);
    return added;
  };
  command = add_multi_branch_command(tenant, "gc",
                                     "Delete history older than the retention period now. This also runs "
                                     "automatically.");
  set_action(line, command, HELIUM_ADMIN_ACTION(run_tenant_maintenance, selection, admin::MaintenanceKind::kGc));
  command =
      add_multi_branch_command(tenant, "compact", "Compact the newest layer files now. This also runs automatically.");
  command->add_flag("--images", images,
                    "Also create image layers for all changed key ranges. A branch then has its own copy of those "
                    "pages.");
  set_action(line, command,
             HELIUM_ADMIN_ACTION(run_tenant_maintenance, selection,
                                 images ? admin::MaintenanceKind::kImages : admin::MaintenanceKind::kCompact));
  command = add_multi_branch_command(timeline, "size",
                                     "Show the logical size of each branch, and the storage that its layers "
                                     "and WAL use.");
  command->add_flag("--json", as_json, "Print the output as JSON.");
  set_action(line, command, HELIUM_ADMIN_ACTION(show_sizes, selection, as_json));
  command = add_multi_branch_command(timeline, "evict",
                                     "Remove a branch's layer files from the pageserver's local disk. They "
                                     "stay in the object store.");
  set_action(line, command, HELIUM_ADMIN_ACTION(evict_timeline, selection));

  static admin::BranchSelector single_branch{.name = "main"};
  static std::string time;
  command = add_command(timeline, "lsn-at", "Print the LSN that a branch had at a point in time.");
  not_empty(command->add_option("time", time, "Point in time, with a time zone, for example '2026-11-22 06:00:00+00'."))
      ->required();
  not_empty(command->add_option("--branch-name", single_branch.name, "Name of the branch."))->capture_default_str();
  add_project_option(command, single_branch.tenant_id);
  set_action(line, command, HELIUM_ADMIN_ACTION(show_lsn_at, single_branch, time));
}

void add_lifecycle_commands(CommandLine& line) {
  CLI::App &tenant = *line.app.get_subcommand("tenant"), &timeline = *line.app.get_subcommand("timeline");
  static admin::RestoreOptions options;
  const auto add_single_branch_command = [&](const std::string& name, const std::string& description,
                                             const char* selection =
                                                 "Name of the branch. Its endpoints must be stopped.") {
    CLI::App* added = add_command(timeline, name, description);
    added->add_option("--branch-name,name", options.branch.name, selection)->required();
    add_project_option(added, options.branch.tenant_id);
    return added;
  };
  CLI::App* command =
      add_single_branch_command("restore", "Restore a branch to an earlier time or LSN. The previous state is "
                                           "kept as a branch named NAME_old_N.");
  add_point_in_time_options(command, "--lsn", options.moment);
  not_empty(command->add_option("--from", options.from,
                                "Name of another branch to restore from. Default: the branch's own "
                                "history."));
  set_action(line, command, HELIUM_ADMIN_ACTION(restore_timeline, options), [] {
    if (options.moment.lsn.empty() && options.moment.time.empty() && options.from.empty())
      throw CLI::RequiredError("--at, --lsn or --from");
  });
  command = add_single_branch_command("reset",
                                      "Reset a branch to the current state of its parent. The previous state is kept "
                                      "as a branch named NAME_old_N.");
  set_action(line, command, HELIUM_ADMIN_ACTION(restore_timeline, {.branch = options.branch, .to_parent = true}));
  command = add_single_branch_command("delete", "Permanently delete a branch and its endpoints.");
  add_deletion_flag(command);
  set_action(line, command, HELIUM_ADMIN_ACTION(delete_timeline, options.branch, confirmation()));
  command =
      add_single_branch_command("archive", "Archive a branch, so that it and its history are stored only in the object "
                                           "store. Starting an endpoint unarchives it.");
  set_action(line, command, HELIUM_ADMIN_ACTION(set_timeline_archived, options.branch, true));
  command = add_single_branch_command("unarchive", "Load an archived branch back onto the pageserver's local disk.",
                                      "Name of the branch.");
  set_action(line, command, HELIUM_ADMIN_ACTION(set_timeline_archived, options.branch, false));
  command = add_single_branch_command("promote",
                                      "Make a branch independent of its ancestor, so that the ancestor can be "
                                      "deleted.",
                                      "Name of the branch.");
  set_action(line, command, HELIUM_ADMIN_ACTION(promote_timeline, options.branch));

  static std::string id;
  command = add_command(tenant, "detach", "Detach a tenant from its pageserver. Its data stays in the object store.");
  add_project_option(command, id, "tenant_id");
  set_action(line, command, HELIUM_ADMIN_ACTION(set_tenant_attached, id, false));
  command = add_command(tenant, "attach",
                        "Attach a tenant to its pageserver from the object store, even if another "
                        "pageserver, or a copy of this cluster, had it before.");
  add_project_option(command, id, "tenant_id");
  set_action(line, command, HELIUM_ADMIN_ACTION(set_tenant_attached, id, true));
  command = add_command(tenant, "delete", "Permanently delete a tenant with all of its branches and endpoints.");
  add_deletion_flag(command);
  command->add_option("--project,--tenant-id,tenant_id", id, "Name or ID of the project.")->required();
  set_action(line, command, HELIUM_ADMIN_ACTION(delete_tenant, id, confirmation()));
}

void add_verify_command(CommandLine& line) {
  static admin::VerifyOptions verify;
  static bool records_only = false, pages_only = false;
  CLI::App* command = add_command(line.app, "verify",
                                  "Check that storage rebuilds the same pages as PostgreSQL. Compares WAL replay "
                                  "with the page images in the WAL, and checks every page. Exits with status 1 if it "
                                  "finds a difference.");
  command
      ->add_option("name", verify.name,
                   "Name of an endpoint or a branch. For a running endpoint, its cached "
                   "pages are also compared with storage.")
      ->required();
  add_project_option(command, verify.tenant_id);
  command->add_option("--from", verify.from_lsn,
                      "LSN at which to start checking WAL. It is rounded down. Default: the "
                      "start of the branch.");
  command->add_option("--to", verify.to_lsn,
                      "LSN at which to stop checking WAL, and at which pages are checked. "
                      "Default: the end of the branch.");
  CLI::Option* records = command->add_flag("--records", records_only, "Check only the WAL records.");
  command->add_flag("--pages", pages_only, "Check only the pages.")->excludes(records);
  command->add_flag("--json", verify.as_json, "Print the output as JSON.");
  set_action(line, command, HELIUM_ADMIN_ACTION(verify_branch, verify), [] {
    verify.records = !pages_only;
    verify.pages = !records_only;
  });
}

}  // namespace helium::cli
