// Implements `helium cluster key`, `rotate-key` and `restore`, and declares `confirm`, `scrub` and `drill`.

#include "cli/offline/commands/backup.h"

#include <algorithm>
#include <chrono>
#include <cstring>
#include <filesystem>

#include "cli/offline/commands/commands.h"
#include "cli/offline/nodes/node_commands.h"
#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/object_store/open_store.h"
#include "common/object_store/read_only_store.h"
#include "common/state/table.h"
#include "control/features/backup/restore_record.h"
#include "control/features/backup/state_object.h"
#include "control/features/backup/state_upload.h"
#include "control/features/encryption/key_access.h"
#include "control/restore/cluster_restore.h"
#include "control/store/etcd/replica.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include "control/features/backup/verification.h"

namespace helium::cli {
namespace {

// A command waits only briefly for a store that has failed before.
constexpr Timeout kStateUploadTimeout = std::chrono::seconds(5), kFailingStoreTimeout = std::chrono::seconds(1);

Status print_cluster_key(const state::Cluster& cluster, bool wants_next) {
  // An interrupted init may have left the cluster without a key.
  HELIUM_TRY(backup::ensure_cluster_key(cluster));
  HELIUM_ASSIGN(const backup::ClusterKeys keys, backup::load_cluster_keys(cluster));
  if (wants_next && keys.all().size() == 1)
    return fail(ErrorCode::kNotFound, "there is no new cluster key", "Run 'helium cluster rotate-key' first.");
  print_line("{}", backup::format_cluster_key(wants_next ? keys.all().back() : keys.current));
  return {};
}

// Gives the newest cluster key to a control.db from before a rotation. It needs no daemon.
Status adopt_cluster_key(const std::string& file) {
  HELIUM_ASSIGN(const backup::ClusterKey key, read_cluster_key(file));
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  if (key.cluster_id != cluster.config.cluster_id)
    return fail(ErrorCode::kInvalid, "the file has the key of another cluster");
  HELIUM_ASSIGN(const state::WorkLock lock, encryption::lock_keys(cluster, state::WorkLock::Mode::kExclusive));
  HELIUM_ASSIGN(const backup::ClusterKeys known, backup::load_cluster_keys(cluster));
  if (std::ranges::count(known.all(), key) > 0)
    return fail(ErrorCode::kInvalid, "control.db already has this cluster key", "Nothing was changed.");
  // Only the newest key decrypts the uploaded state.
  if (const auto own = cluster.object_store()) {
    StoreLocation location{own->text, own->s3};
    if (cluster.config.store_encrypted) {
      HELIUM_ASSIGN(location.key_file, key_file_in_memory(format_wrapping_keys({key.wrapping_key()})));
    }
    HELIUM_ASSIGN(const auto store, open_read_only_store(location));
    HELIUM_TRY(backup::download_state(*store, key));
  }
  HELIUM_TRY(backup::store_cluster_keys(cluster, {key}));
  print_line("control.db now has this cluster key. Run 'helium start'.");
  return {};
}

struct ClusterRestoreArguments {
  restore::RestoreOptions options;
  std::string key_file;
  bool is_dry_run = false;
};

void print_restore_report(const restore::RestoreReport& report) {
  if (!report.branches.empty())
    print_line("\n{}", state::format_table({"PROJECT", "BRANCH", "LAST COMMIT", "LSN", "OUTCOME"}, report.branches));
  if (report.unknown_timelines.empty()) return;
  print_line("These timelines are newer than the uploaded state. They are kept in the object store. After the restore, "
             "make one a branch with\n'helium timeline adopt TIMELINE --tenant-id TENANT --branch-name NAME'.\n\n{}",
             state::format_table({"TENANT", "TIMELINE", "LAST COMMIT", "LSN"}, report.unknown_timelines));
}

Status run_cluster_restore(ClusterRestoreArguments arguments) {
  restore::RestoreOptions& options = arguments.options;
  HELIUM_ASSIGN(options.key, read_cluster_key(arguments.key_file));
  if (options.node.name.empty()) options.node.name = default_node_name();
  // The daemons run in other working directories.
  const auto make_absolute = [](std::string& path) {
    if (path.empty()) return;
    const std::filesystem::path absolute = std::filesystem::absolute(path).lexically_normal();
    path = absolute.has_filename() ? absolute : absolute.parent_path();
  };
  StoreLocation& store = options.machine.store;
  if (store.is_directory()) make_absolute(store.text);
  make_absolute(store.s3.keys_file);
  make_absolute(store.s3.ca_file);
  if (options.machine.pg_distrib_dir) make_absolute(*options.machine.pg_distrib_dir);

  HELIUM_ASSIGN(const restore::RestoreReport report,
                arguments.is_dry_run ? restore::preview_restore(options) : restore::restore_cluster(options));
  print_restore_report(report);
  for (const std::string& problem : report.problems) print_line("problem: {}", problem);
  if (!report.problems.empty() && arguments.is_dry_run)
    return fail(ErrorCode::kCorrupt, "the backup is incomplete or damaged",
                "If the cluster still runs, 'helium cluster scrub' repairs the store from its local copies.");
  if (!report.problems.empty())
    print_line("Those objects were skipped. A query that needs a missing layer fails, also on child branches.");
  print_line("{}", arguments.is_dry_run
                       ? "The backup is complete up to the commits shown. Nothing was changed."
                       : "The cluster is restored. Run 'helium start', check your data, and then run 'helium cluster "
                         "confirm'.\nUntil then, no branch expires and nothing deleted is purged.");
  return {};
}

}  // namespace

Result<backup::ClusterKey> read_cluster_key(const std::string& file) {
  HELIUM_ASSIGN(const std::string text, read_text_file(file));
  Result<backup::ClusterKey> key = backup::parse_cluster_key(text);
  if (!key) return fail(std::move(key).error().context(fmt::format("read '{}'", file)));
  return key;
}

void add_required_encryption_option(const Command& command, std::string& encryption) {
  command.option("--store-encryption", encryption, "With 'off', --object-store may be a store that is not encrypted.")
      .check(CLI::IsMember({"on", "off"}));
  command.last_option()->envname("HELIUM_STORE_ENCRYPTION");
}

Status create_cluster_key(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const bool is_new, backup::ensure_cluster_key(cluster));
  if (is_new && cluster.object_store())
    print_line("Run 'helium cluster key', and store its output on another machine. It is the one secret to keep: with "
               "it and the object store, 'helium cluster restore' brings the cluster back.");
  if (is_new && cluster.config.store_encrypted)
    print_line("The object store is encrypted. Without that key, nobody can read it.");
  return {};
}

void note_other_backup(const state::Cluster& cluster) {
  if (!cluster.object_store()) return;
  const Result<std::shared_ptr<ObjectStore>> store = open_store(*cluster.object_store());
  if (!store || (*store)->list(backup::kStatePrefix).value_or(std::vector<ObjectInfo>()).empty()) return;
  print_progress("note: this is a new, empty cluster, but the object store has the backup of another one. To bring "
                 "that one back, remove '{}' and run 'helium cluster restore'.",
                 cluster.display_path());
}

Status upload_state_without_daemon() {
  if (!own_cluster().is_known()) return {};
  Result<state::Cluster> cluster = state::Cluster::open();
  if (!cluster || !cluster->config.runs_role(state::NodeRole::kControl)) return {};
  // The machine of a stopped cluster may be turned off at any moment, so a command does not leave this to the daemon.
  if (node::find_daemon(node::front_daemons(*cluster).front()) && node::is_node_started(*cluster)) return {};
  const bool is_failing = backup::upload_status(*cluster).is_late();
  return backup::upload_state_if_changed(std::move(*cluster), is_failing ? kFailingStoreTimeout : kStateUploadTimeout);
}

void warn_if_not_uploaded(const Status& uploaded) {
  if (!uploaded)
    print_progress("warning: {}. The next command or 'helium start' tries again.", uploaded.error().description());
}

json state_backup_overview(const state::Cluster& cluster) {
  if (state::etcd::is_follower(cluster.dir()))
    return {{"status", "uploaded by the leader"},
            {"lag_seconds", 0},
            {"is_late", false},
            {"expiry_is_paused", backup::is_expiry_paused(cluster)}};
  const backup::UploadStatus upload = backup::upload_status(cluster);
  const bool has_store = cluster.object_store().has_value();
  const int64_t lag_seconds = upload.lag ? upload.lag->count() / 1000 : 0;
  std::string text = !has_store          ? "not uploaded, because there is no object store"
                     : upload.is_current ? "uploaded"
                     : !upload.lag       ? "not uploaded yet"
                                         : fmt::format("changes of the last {} s are not uploaded", lag_seconds + 1);
  if (has_store && !upload.error.empty()) text += fmt::format(" ({})", upload.error);
  return {{"status", text},
          {"lag_seconds", has_store && upload.lag ? json(lag_seconds) : json()},
          {"is_late", has_store && upload.is_late()},
          {"expiry_is_paused", backup::is_expiry_paused(cluster)}};
}

json drill_overview(const state::Cluster& cluster) {
  const backup::VerificationStatus status = backup::verification_status(cluster);
  std::string summary =
      status.drill_succeeded_at == 0
          ? "none has succeeded yet"
          : fmt::format("last succeeded at {}, for {} branch{}", state::rfc3339(status.drill_succeeded_at),
                        status.drilled_branches, status.drilled_branches == 1 ? "" : "es");
  if (status.drill_failed_at != 0)
    summary = fmt::format("FAILED at {}; {}", state::rfc3339(status.drill_failed_at), summary);
  const auto time_or_null = [](state::UnixMillis time) { return time == 0 ? json() : json(state::rfc3339(time)); };
  return {{"summary", summary},
          {"succeeded_at", time_or_null(status.drill_succeeded_at)},
          {"failed_at", time_or_null(status.drill_failed_at)},
          {"error", status.drill_error},
          {"is_overdue", status.is_drill_overdue}};
}

void add_backup_commands(CommandLine& line) {
  static ClusterRestoreArguments arguments;
  restore::RestoreOptions& options = arguments.options;
  const Command group =
      line.group("cluster", "Verify the backup, restore a lost cluster, and let other machines join.");
  static bool wants_next = false;
  add_command(group, "key",
              "Print the cluster key. It is the one secret that a restore needs, so store it on another machine.",
              [](const state::Cluster& cluster) { return print_cluster_key(cluster, wants_next); })
      .flag("--new", wants_next, "Print the key that 'helium cluster rotate-key' has prepared.")
      .json_value("key");
  static std::string saved_file, adopted_file;
  add_command(group, "rotate-key",
              "Prepare a new cluster key, or with --finish, switch to it. All nodes must be running.",
              [](const state::Cluster&) -> Status {
                if (!adopted_file.empty()) return adopt_cluster_key(adopted_file);
                if (saved_file.empty()) return HELIUM_CALL(ApiClient(), begin_key_rotation);
                HELIUM_ASSIGN(const backup::ClusterKey saved, read_cluster_key(saved_file));
                return HELIUM_CALL(ApiClient(), finish_key_rotation, saved.cluster_id, saved.wrapping_key().id);
              })
      .nonempty("--finish", saved_file, "File in which you have saved the output of 'helium cluster key --new'.")
      .nonempty(
          "--adopt", adopted_file,
          "File with the newest cluster key, for a control.db from before its rotation. The cluster may be stopped.")
      .excludes("--finish");
  const Command command =
      add_command(group, "restore",
                  "Rebuild a lost cluster from its object store, in an empty cluster directory. If the command is "
                  "interrupted, run it again.",
                  [] { return run_cluster_restore(arguments); });
  command.nonempty("--object-store", options.machine.store.text,
                   "The cluster's object store: a directory, or s3://BUCKET/PREFIX.", kRequired);
  add_s3_options(*command.get(), options.machine.store.s3);
  command.option("--key-file", arguments.key_file, "File with the output of 'helium cluster key'.", kRequired);
  add_required_encryption_option(command, options.encryption);
  command
      .flag("--accept-loss", options.accepts_loss,
            "Restore although most safekeepers are lost. Commits that were not uploaded are then lost too.")
      .flag(
          "--dry-run", arguments.is_dry_run,
          "Only read and verify the backup, and print the last uploaded commit of each branch. This is safe while the "
          "cluster runs.")
      .flag("--skip-damaged", options.skips_damaged,
            "Restore what is intact although objects are missing or damaged, or the pageserver refuses a WAL record.")
      .option(
          "--skip-wal-of", options.projects_without_wal,
          "Name or id of a project whose WAL takes too long to replay. It loses the commits that are not replayed yet.")
      .excludes("--dry-run")
      .option("--pg-distrib-dir", options.machine.pg_distrib_dir,
              "Directory with the PostgreSQL installations on this machine. Default: that of the original.")
      .option("--address", options.node.host,
              "Host name or IP address at which the surviving nodes reach this machine. It is required if other "
              "nodes have survived.")
      .option("--name", options.node.name, "Name of this machine as a node. Default: its host name.")
      .option("--zone", options.node.zone, "Zone of this machine. Default: that of the lost first node.")
      .option("--port-offset", options.machine.port_offset,
              "Number to add to all ports of the cluster, for a trial on the original's machine.")
      .check(CLI::Range(-65535, 65535).description(""));
  add_command(group, "confirm", "Confirm a restore, so that branches expire and are purged again.",
              HELIUM_ADMIN_ACTION(confirm_restore));
  static std::string project;
  constexpr const char* kProjectHelp = "Name or id of the only project to check. Default: all projects.";
  add_command(group, "scrub", "Read and verify the object store now, and repair damaged objects from local copies.",
              HELIUM_ADMIN_ACTION(scrub_store, project))
      .nonempty("--only-project", project, kProjectHelp);
  add_command(
      group, "drill",
      "Restore the backup into a scratch directory, start branches there, and check them with amcheck. It only reads the object store.",
      HELIUM_ADMIN_ACTION(drill_backup, project))
      .nonempty("--only-project", project, kProjectHelp);
}

}  // namespace helium::cli
