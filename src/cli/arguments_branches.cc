// Declares the commands for tenants and branches, and their options.
#include "cli/arguments.h"
#include "cli/prompt.h"
#include "cli/remote/admin_command.h"

namespace helium::cli {
namespace {

Command with_initdb_options(const Command& command, state::InitdbOptions& cluster) {
  cluster.pg_version = 0;  // The command replaces this with the default.
  return command
      .option("--pg-version", cluster.pg_version, "Major version of PostgreSQL. Default: the newest installed version.")
      .flag_pair("data-checksums", cluster.data_checksums,
                 "Enable data page checksums. They are enabled by default from PostgreSQL 18 on.",
                 "Disable data page checksums. They are disabled by default up to PostgreSQL 17.");
}

void add_history_commands(const Command& timeline) {
  static admin::BranchSelector branches, branch;
  static std::string time;
  static bool as_json = false;
  add_command(timeline, "size", "Show the logical size of each branch, and the storage that its layers and WAL use.",
              HELIUM_ADMIN_ACTION(show_sizes, branches, as_json))
      .option("--branch-name,name", branches.name, "Name of the branch. Default: all branches of the tenant.")
      .project(branches.tenant_id)
      .json_flag(as_json);
  add_command(timeline, "evict",
              "Remove a branch's layer files from the pageserver's local disk. They stay in the object store.",
              HELIUM_ADMIN_ACTION(evict_timeline, branches))
      .option("--branch-name,name", branches.name, "Name of the branch. Default: all branches of the tenant.")
      .project(branches.tenant_id);
  add_command(timeline, "lsn-at", "Print the LSN that a branch had at a point in time.",
              HELIUM_ADMIN_ACTION(show_lsn_at, branch, time))
      .json_value("lsn")
      .nonempty("time", time, "Point in time, with a time zone, for example '2026-11-22 06:00:00+00'.", kRequired)
      .nonempty("--branch-name", branch.name, "Name of the branch. Default: the default branch.")
      .project(branch.tenant_id);
}

void add_lifecycle_commands(const Command& timeline) {
  static admin::RestoreOptions options;
  static admin::BranchSelector& branch = options.branch;
  const auto add = [&](const char* name, const char* description, const AdminAction& action,
                       const char* argument = "Name of the branch. Its endpoints must be stopped.") {
    return add_command(timeline, name, description, action)
        .option("--branch-name,name", branch.name, argument, kRequired)
        .project(branch.tenant_id);
  };
  add("restore", "Restore a branch to an earlier time or LSN. The previous state is kept as a branch named NAME_old_N.",
      HELIUM_ADMIN_ACTION(restore_timeline, options))
      .point_in_time(options.moment)
      .nonempty("--from", options.from, "Name of another branch to restore from. Default: the branch's own history.")
      .after_parsing([] {
        if (options.moment.lsn.empty() && options.moment.time.empty() && options.from.empty())
          throw CLI::RequiredError("--at, --lsn or --from");
      });
  add("reset",
      "Reset a branch to the current state of its parent. The previous state is kept as a branch named "
      "NAME_old_N.",
      HELIUM_ADMIN_ACTION(restore_timeline, {.branch = branch, .to_parent = true}));
  add("delete", "Permanently delete a branch and its endpoints.",
      HELIUM_ADMIN_ACTION(delete_timeline, branch, confirmation()))
      .deletion_flag();
  add("archive",
      "Archive a branch, so that it and its history are stored only in the object store. Starting an "
      "endpoint unarchives it.",
      HELIUM_ADMIN_ACTION(set_timeline_archived, branch, true));
  add("unarchive", "Load an archived branch back onto the pageserver's local disk.",
      HELIUM_ADMIN_ACTION(set_timeline_archived, branch, false), "Name of the branch.");
  add("promote", "Make a branch independent of its ancestor, so that the ancestor can be deleted.",
      HELIUM_ADMIN_ACTION(promote_timeline, branch), "Name of the branch.");

  static admin::RecoverArguments recovery;
  constexpr const char* kSkipHelp =
      "End the branch at a missing or damaged object of its WAL, or at a record that the pageserver refuses.";
  add_command(timeline, "recover",
              "Continue a branch that has lost most of its safekeepers, from the WAL that is left. Without "
              "--accept-loss, only print what may be lost.",
              HELIUM_ADMIN_ACTION(recover_timeline, recovery))
      .option("branch", recovery.branch_name, "Name of the branch.", kRequired)
      .project(recovery.tenant_id)
      .flag("--skip-damaged", recovery.skips_damaged, kSkipHelp)
      .flag("--accept-loss", recovery.accepts_loss,
            "Give up the commits that only the lost or stopped safekeepers have.");
  add_command(timeline, "adopt", "Make a branch of a timeline that storage has and control.db lacks.",
              HELIUM_ADMIN_ACTION(adopt_timeline, recovery))
      .option("timeline-id", recovery.timeline_id, "ID of the timeline.", kRequired)
      .project(recovery.tenant_id)
      .flag("--skip-damaged", recovery.skips_damaged, kSkipHelp)
      .option("--branch-name", recovery.branch_name, "Name of the new branch.", kRequired);
}

}  // namespace

void add_tenant_commands(CommandLine& line) {
  const Command group =
      line.group("tenant", "Manage tenants and their history retention. A tenant is a project: a set of branches.");

  static admin::TenantCreateOptions create;
  const Command creation = add_command(group, "create", "Create a tenant with an initial branch named 'main'.",
                                       HELIUM_ADMIN_ACTION(create_tenant, create));
  creation.option("--tenant-id", create.tenant_id, "ID of the new tenant, as 32 hex digits. Default: a random ID.")
      .option("--timeline-id", create.timeline_id,
              "Timeline ID of the initial branch, as 32 hex digits. Default: a random ID.");
  with_initdb_options(creation, create.cluster)
      .option("--pageserver", create.pageserver,
              "ID of the pageserver that stores the tenant. Default: the pageserver with the fewest shards.")
      .flag("--set-default", create.set_default,
            "Make this the default tenant, which commands use if --tenant-id is not given.");

  static std::string id;
  static bool as_json = false, images = false;
  add_command(group, "list", "List all tenants.", HELIUM_ADMIN_ACTION(list_tenants, as_json)).json_flag(as_json);
  add_command(group, "set-default", "Set the default tenant, which commands use if --tenant-id is not given.",
              HELIUM_ADMIN_ACTION(set_default_tenant, id))
      .option("--project,--tenant-id,tenant_id", id, "Name or ID of the project.", kRequired);

  static admin::TenantConfigOptions config;
  add_command(group, "config", "Show or change a tenant's history retention settings.",
              HELIUM_ADMIN_ACTION(configure_tenant, config))
      .project(config.tenant_id)
      .nonempty("--pitr-interval", config.pitr_interval,
                "Retention period: how far back you can branch and restore, for example 7d, 36h or 0. Older history "
                "is deleted permanently.")
      .nonempty("--pitr-max-size", config.pitr_max_size,
                "Maximum WAL to keep per branch, for example 100GB. This limit never reduces the history to less "
                "than one hour. 0 means no limit.")
      .json_flag(config.as_json);

  static admin::BranchSelector branches;
  using enum admin::MaintenanceKind;
  add_command(group, "gc", "Delete history older than the retention period now. This also runs automatically.",
              HELIUM_ADMIN_ACTION(run_tenant_maintenance, branches, kGc))
      .option("--branch-name,name", branches.name, "Name of the branch. Default: all branches of the tenant.")
      .project(branches.tenant_id);
  add_command(group, "compact", "Compact the newest layer files now. This also runs automatically.",
              HELIUM_ADMIN_ACTION(run_tenant_maintenance, branches, images ? kImages : kCompact))
      .option("--branch-name,name", branches.name, "Name of the branch. Default: all branches of the tenant.")
      .project(branches.tenant_id)
      .flag("--images", images,
            "Also create image layers for all changed key ranges. A branch then has its own copy of those pages.");

  static uint64_t to = 0;
  add_command(group, "detach", "Detach a tenant from its pageserver. Its data stays in the object store.",
              HELIUM_ADMIN_ACTION(set_tenant_attached, id, false))
      .project(id, "tenant_id");
  add_command(group, "attach",
              "Attach a tenant to its pageserver from the object store, even if another pageserver, or a copy of "
              "this cluster, had it before.",
              HELIUM_ADMIN_ACTION(set_tenant_attached, id, true))
      .project(id, "tenant_id");
  add_command(group, "delete", "Permanently delete a tenant with all of its branches and endpoints.",
              HELIUM_ADMIN_ACTION(delete_tenant, id, confirmation()))
      .deletion_flag()
      .option("--project,--tenant-id,tenant_id", id, "Name or ID of the project.", kRequired);
  static std::optional<uint64_t> shard;
  add_command(group, "migrate", "Move a tenant to another pageserver. Its endpoints keep running.",
              HELIUM_ADMIN_ACTION(migrate_tenant, id, to, shard))
      .project(id, "tenant_id")
      .option("--shard", shard, "Number of the shard to move. Default: all shards.")
      .option("--to", to, "ID of the pageserver to move the tenant to.", kRequired);
}

void add_timeline_commands(CommandLine& line) {
  const Command group =
      line.group("timeline", "Create, list, restore and delete branches. A timeline is the storage of a branch.");

  static admin::TimelineCreateOptions create;
  const Command creation =
      add_command(group, "create", "Create a branch that has no parent and contains an empty PostgreSQL cluster.",
                  HELIUM_ADMIN_ACTION(create_timeline, create));
  creation.option("--branch-name", create.branch_name, "Name of the new branch.", kRequired)
      .project(create.tenant_id)
      .option("--timeline-id", create.timeline_id,
              "Timeline ID of the new branch, as 32 hex digits. Default: a random ID.");
  with_initdb_options(creation, create.cluster);

  static admin::BranchOptions branch;
  static bool as_json = false;
  add_command(group, "branch",
              "Create a branch from the current state of another branch, or from an earlier time or LSN.",
              HELIUM_ADMIN_ACTION(branch_timeline, branch))
      .option("--branch-name", branch.branch_name, "Name of the new branch.", kRequired)
      .option("--ancestor-branch-name", branch.ancestor_branch_name,
              "Name of the parent branch. Default: the default branch.", kNotEmpty)
      .point_in_time(branch.moment, "--ancestor-start-lsn")
      .project(branch.tenant_id)
      .option("--timeline-id", branch.timeline_id,
              "Timeline ID of the new branch, as 32 hex digits. Default: a random ID.");
  add_command(group, "list", "Show a tenant's branches as a tree.",
              HELIUM_ADMIN_ACTION(list_timelines, branch.tenant_id, as_json))
      .project(branch.tenant_id)
      .json_flag(as_json);
  add_command(group, "rebuild",
              "Discard the pageserver's data for a branch and its descendants, and rebuild it from WAL. See "
              "docs/operations/verify.md.",
              HELIUM_ADMIN_ACTION(rebuild_timeline, branch.branch_name, branch.tenant_id))
      .option("name", branch.branch_name, "Name of the branch.", kRequired)
      .project(branch.tenant_id);
  add_history_commands(group);
  add_lifecycle_commands(group);
}

void add_verify_command(CommandLine& line) {
  static admin::VerifyOptions verify;
  static bool records_only = false, pages_only = false;
  add_command(line, "verify",
              "Check that storage rebuilds the same pages as PostgreSQL. Compares WAL replay with the page images "
              "in the WAL, and checks every page. Exits with status 1 if it finds a difference.",
              HELIUM_ADMIN_ACTION(verify_branch, verify))
      .option("name", verify.name,
              "Name of an endpoint or a branch. For a running endpoint, its cached pages are also compared with "
              "storage.",
              kRequired)
      .project(verify.tenant_id)
      .option("--from", verify.from_lsn,
              "LSN at which to start checking WAL. It is rounded down. Default: the start of the branch.")
      .option("--to", verify.to_lsn,
              "LSN at which to stop checking WAL, and at which pages are checked. Default: the end of the branch.")
      .flag("--records", records_only, "Check only the WAL records.")
      .flag("--pages", pages_only, "Check only the pages.")
      .excludes("--records")
      .json_flag(verify.as_json)
      .after_parsing([] {
        verify.records = !pages_only;
        verify.pages = !records_only;
      });
}

}  // namespace helium::cli
