#include "control/restore/cluster_restore.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <iterator>
#include <set>
#include <thread>

#include "common/auth/node_identity.h"
#include "common/base/failpoint.h"
#include "common/base/output.h"
#include "common/base/timestamp.h"
#include "common/io/durable_file.h"
#include "common/object_store/encryption/encrypted_store.h"
#include "common/object_store/marker.h"
#include "common/object_store/move/move_records.h"
#include "common/object_store/open_store.h"
#include "common/state/endpoint.h"
#include "common/state/release.h"
#include "common/state/work_lock.h"
#include "control/restore/shard_recovery.h"
#include "control/clients/timelines.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/hidden_snapshots.h"
#include "control/core/operations/operation_store.h"
#include "control/features/backup/restore_record.h"
#include "control/features/backup/state_archive.h"
#include "control/features/backup/state_upload.h"
#include "control/restore/backup_check.h"
#include "control/restore/node_adoption.h"
#include "control/restore/parallel.h"
#include "control/restore/storage_recovery.h"
#include "control/store/endpoint_records.h"
#include "control/store/keys.h"
#include "control/store/record_store.h"
#include "control/store/state_files.h"
#include "node/daemons/daemons.h"
#include "common/object_store/read_only_store.h"
#include "control/features/sources/records.h"

namespace helium::restore {
namespace {

namespace fs = std::filesystem;
using backup::RestoreStep;
using Rows = std::vector<std::vector<std::string>>;

// --- Reports ---

std::string time_text(Timestamp time) { return format_timestamp(time).erase(19, 7); }  // Omits the microseconds.

std::string commit_time_text(const Recovery& recovery) {
  const Result<Timestamp> time = parse_timestamp(recovery.last_commit_time);
  return time ? format_timestamp(*time) : "-";
}

std::string end_lsn_text(const Recovery& recovery) {
  return recovery.end_lsn.is_valid() ? to_string(recovery.end_lsn) : "-";
}

// `config` must not have the recovery applied yet.
void add_branch_row(const state::ClusterConfig& config, const TenantId& tenant, const Recovery& recovery,
                    const std::string& outcome, Rows& rows) {
  const state::TimelineConfig& timeline = *config.find_timeline({tenant, recovery.timeline});
  const state::Branch& branch = timeline.branch;
  if (branch.is_history() || branch.is_purging || control::is_hidden_snapshot(branch)) return;
  const std::string name = branch.is_listed() ? timeline.branch_name
                                              : fmt::format("{} ({})", branch.label.empty() ? branch.id : branch.label,
                                                            branch.deleted ? "deleted" : "snapshot");
  rows.push_back(
      {clients::project_label(config, tenant), name, commit_time_text(recovery), end_lsn_text(recovery), outcome});
}

RestoreReport report_check(const state::ClusterConfig& config, const BackupCheck& check) {
  RestoreReport report{.branches = {}, .unknown_timelines = {}, .problems = check.problems};
  for (const state::TenantConfig& tenant : config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      const auto found = check.timelines.find({tenant.id, timeline.id});
      if (found == check.timelines.end()) continue;
      const Recovery& recovery = found->second;
      const bool is_intact = recovery.kind == Recovery::Kind::kContinued;
      add_branch_row(config, tenant.id, recovery,
                     is_intact ? "can be restored" + (recovery.problem.empty() ? "" : ", but " + recovery.problem)
                               : describe_outcome(recovery),
                     report.branches);
    }
  }
  for (const auto& [id, recovery] : check.timelines) {
    if (config.find_timeline(id) == nullptr)
      report.unknown_timelines.push_back(
          {to_string(id.tenant), to_string(id.timeline), commit_time_text(recovery), end_lsn_text(recovery)});
  }
  return report;
}

// --- Checks that change nothing ---

Result<std::shared_ptr<ObjectStore>> open_existing_store(const StoreLocation& location) {
  if (std::error_code ignored; location.is_directory() && !fs::is_directory(location.text, ignored))
    return fail(ErrorCode::kNotFound, fmt::format("the object store '{}' does not exist", location.text),
                "Pass the store's directory, or s3://BUCKET/PREFIX.");
  return open_store(location);
}

// `stored` is an encrypted store that was opened without a key.
Status check_key_fits_store(const std::shared_ptr<ObjectStore>& stored, const std::string& key_file,
                            const backup::ClusterKey& key) {
  EncryptedStore store(stored, wrapping_keys_in(key_file));
  HELIUM_ASSIGN(const ListedKeys listed, store.keys().list(kClusterKeyOwner));
  if (listed.wrappings.empty() || std::ranges::any_of(listed.wrappings, [&](const auto& each) {
        return each.second.contains(key.wrapping_key().id);
      }))
    return {};
  // The names of the state's objects show whether the key was replaced, or belongs to another cluster.
  const auto downloaded = backup::download_state(store, key);
  if (!downloaded && downloaded.error().code != ErrorCode::kUnavailable) return fail(downloaded.error());
  return fail(ErrorCode::kInvalid,
              fmt::format("the cluster key does not decrypt the data keys in {}", store.describe()),
              "Pass the newest key of this cluster with --key-file. A rotation makes the earlier keys obsolete.");
}

Status check_store_is_current(const RestoreOptions& options) {
  HELIUM_ASSIGN(const auto stored, open_read_only_store({options.machine.store.text, options.machine.store.s3}));
  return MoveRecords(*stored, options.key.cluster_id).check_is_restorable();
}

// The directory may have surviving safekeepers, the object store, and what an interrupted restore has left.
Status check_restore_directory(const state::Cluster& cluster) {
  std::error_code error;
  for (fs::directory_iterator entry(cluster.dir(), error), end; !error && entry != end; entry.increment(error)) {
    const std::string name = entry->path().filename();
    if (name == "safekeepers" || name == "object_store" || name == "marker" || name == "lost+found" ||
        name.starts_with("control.db.") || (name == "keys" && !fs::exists(cluster.dir() / state::kKeyringFile, error)))
      continue;
    return fail(ErrorCode::kExists,
                fmt::format("directory '{}' is not empty (it contains '{}')", cluster.display_path(), name),
                "Restore into an empty directory. Set HELIUM_REPO_DIR to choose one.");
  }
  return {};
}

// Returns the active safekeepers that have a directory with at least one tenant on this machine.
std::set<uint64_t> find_safekeeper_dirs(const state::Cluster& cluster, const state::ClusterConfig& config) {
  const auto has_a_tenant = [&](uint64_t id) {
    return std::ranges::any_of(config.tenants, [&](const state::TenantConfig& tenant) {
      std::error_code ignored;
      return fs::is_directory(cluster.safekeeper_files(id).dir / to_string(tenant.id), ignored);
    });
  };
  std::set<uint64_t> ids;
  std::ranges::copy_if(config.active_safekeepers(), std::inserter(ids, ids.end()), has_a_tenant);
  return ids;
}

Status check_loss_is_accepted(const state::Cluster& cluster, const state::ClusterConfig& config,
                              const RestoreOptions& options, const std::optional<MarkerRecord>& marker) {
  const size_t survivors = find_safekeeper_dirs(cluster, config).size(), all = config.active_safekeepers().size();
  if (survivors > 0 && options.machine.port_offset != 0)
    return fail(ErrorCode::kInvalid, "--port-offset cannot be combined with directories of safekeepers",
                "Those directories contain the safekeepers' ports. Omit the option.");
  if (options.accepts_loss || survivors > all / 2 || config.tenants.empty()) return {};
  return fail(
      ErrorCode::kInvalid,
      fmt::format("'{}/safekeepers' has the directories of {} of {} safekeepers, so the commits that had not "
                  "been uploaded{} would be lost, and so would all replication slots",
                  cluster.display_path(), survivors, all,
                  marker ? fmt::format(" when the cluster last ran ({})", time_text(marker->time)) : ""),
      "Nothing was changed. Move the directories skN of most safekeepers there, link to them, or pass --accept-loss. "
      "--dry-run shows the last uploaded commit of each branch.");
}

Status check_marker_is_unchanged(ObjectStore& store, const std::string& cluster_id,
                                 const std::optional<MarkerRecord>& before) {
  HELIUM_ASSIGN(const std::optional<MarkerRecord> now, read_marker(store, cluster_id));
  if (!now || now == before) return {};
  return fail(ErrorCode::kExists, fmt::format("the cluster is still running, in '{}' on its machine", now->dir),
              "Nothing was changed. Stop it first. To try a restore while it runs, use --dry-run or a copy of the "
              "object store.");
}

Status wait_until_original_is_gone(ObjectStore& store, const std::string& cluster_id, const MarkerRecord& marker) {
  const std::chrono::milliseconds timeout = marker_silence_timeout(marker);
  print_progress("Waiting {} s to be sure that the original cluster does not run ...", (timeout.count() + 999) / 1000);
  for (const auto deadline = std::chrono::steady_clock::now() + timeout; std::chrono::steady_clock::now() < deadline;) {
    std::this_thread::sleep_for(std::chrono::milliseconds(250));
    HELIUM_TRY(check_marker_is_unchanged(store, cluster_id, marker));
  }
  return {};
}

Status mark_started_purges(state::ClusterConfig& config, state::StateStore& store) {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, store.list_all(control::kOperationKind));
  for (const state::Document& document : documents) {
    HELIUM_ASSIGN(const control::Operation operation, control::decode_operation(document.body));
    mark_started_purge(config, operation);
  }
  return {};
}

// Resolves RestoreOptions::projects_without_wal.
Result<std::set<TenantId>> find_tenants_without_wal(state::ClusterConfig config, const RestoreOptions& options) {
  std::set<TenantId> tenants;
  for (const std::string& project : options.projects_without_wal) {
    if (project.empty()) return fail(ErrorCode::kInvalid, "--skip-wal-of needs the name or id of a project");
    auto tenant = clients::find_tenant(config, project);
    if (!tenant)
      return fail(ErrorCode::kInvalid, fmt::format("'{}' does not name one project of the backup", project),
                  "Give the id from the progress lines, or a name that --dry-run prints.");
    tenants.insert((*tenant)->id);
  }
  return tenants;
}

struct Backup {
  backup::DownloadedState state;
  state::ClusterConfig config;
};

Result<Backup> download_backup(ObjectStore& store, const RestoreOptions& options) {
  const backup::ClusterKey& key = options.key;
  HELIUM_ASSIGN(backup::DownloadedState downloaded, backup::download_state(store, key));

  state::StateStore copy;
  HELIUM_ASSIGN(state::ClusterConfig config, load_downloaded_state(downloaded, copy));
  print_line("Found cluster {} with {} project{}, as of {}", key.cluster_id, config.tenants.size(),
             config.tenants.size() == 1 ? "" : "s", time_text(Timestamp(std::chrono::milliseconds(downloaded.time))));
  const bool is_encrypted = !options.machine.store.key_file.empty();
  if (config.store_encrypted && !is_encrypted)
    return fail(ErrorCode::kCorrupt, "the cluster's object store was encrypted, but this one is not",
                "Nothing was changed. Restore from the original store, or from an exact copy.");
  print_line("Its object store is {}", is_encrypted ? "encrypted" : "not encrypted");
  return Backup{std::move(downloaded), std::move(config)};
}

// Finds out what has survived of a cluster on several machines, and checks that the restore can go on with it.
Result<Survivors> check_nodes(const state::Cluster& cluster, const state::ClusterConfig& config,
                              const RestoreOptions& options, ObjectStore& store, const NodeMarkers& markers) {
  Survivors survivors{.safekeeper_dirs = find_safekeeper_dirs(cluster, config)};
  HELIUM_ASSIGN(survivors.nodes, find_surviving_nodes(store, config, markers));
  std::erase_if(survivors.safekeeper_dirs,
                [&](uint64_t id) { return survivors.nodes.contains(config.find_safekeeper(id)->node); });
  if (!survivors.is_empty())
    HELIUM_TRY(state::check_release_fits(state::own_release(), config.cluster_version, "this machine"));
  if (!options.accepts_loss) HELIUM_TRY(check_survivors_have_all_commits(config, survivors));
  if (!survivors.is_empty() && (options.node.host.empty() || !tcp_listen({options.node.host, 0})))
    return fail(
        ErrorCode::kInvalid,
        options.node.host.empty() ? "this machine becomes the cluster's first node, and needs an address"
                                  : fmt::format("'{}' is not an address of this machine", options.node.host),
        "Nothing was changed. Pass the host name or IP address at which the other nodes reach this machine with "
        "--address.");
  return survivors;
}

// Gives this machine its identity as a node if it needs one, and returns the document of the new config.json.
Result<state::Document> take_place_of_first_node(const state::Cluster& cluster, state::ClusterConfig config,
                                                 state::NodeConfig own, const Survivors& survivors,
                                                 uint32_t incarnation) {
  auth::NodeIdentity identity;
  if (!survivors.is_empty()) {
    HELIUM_ASSIGN(identity, auth::ensure_node_identity(state::keys_dir(cluster)));
    own.keys = {identity.key.public_key()};
  }
  HELIUM_TRY(replace_lost_nodes(config, survivors, std::move(own), incarnation));
  identity.id = config.own_node;
  if (config.has_network()) HELIUM_TRY(auth::write_node_identity(state::keys_dir(cluster), identity));
  return state::file_document(state::kConfigFile, state::encode_config(config));
}

// --- The steps. Each one ends by storing its RestoreStep. ---

Status claim_and_download(const state::Cluster& cluster, const RestoreOptions& options,
                          const std::shared_ptr<ObjectStore>& store, Marker& marker) {
  HELIUM_TRY(check_restore_directory(cluster));
  // Read the marker first. If it is unchanged at the end, the original has not run since the state was downloaded.
  HELIUM_ASSIGN(const std::optional<MarkerRecord> original, read_marker(*store, options.key.cluster_id));
  HELIUM_ASSIGN(Backup found, download_backup(*store, options));
  HELIUM_TRY(find_tenants_without_wal(found.config, options));
  const state::ClusterConfig uploaded = found.config;
  const bool had_network = uploaded.has_network();
  if (!had_network) {
    HELIUM_TRY(check_loss_is_accepted(cluster, found.config, options, original));
    HELIUM_TRY(adapt_config(found.config, options.machine, cluster.dir()));
  }
  HELIUM_ASSIGN(const NodeMarkers node_markers, had_network ? read_node_markers(*store, uploaded) : NodeMarkers());
  if (original && original != marker.newest_local().value_or(std::nullopt))
    HELIUM_TRY(wait_until_original_is_gone(*store, options.key.cluster_id, *original));
  Survivors survivors;
  if (had_network) {
    HELIUM_ASSIGN(survivors, check_nodes(cluster, uploaded, options, *store, node_markers));
    // This only tries the change. Its ids depend on the incarnation, which is not known yet.
    HELIUM_TRY(replace_lost_nodes(found.config, survivors, options.node, 2));
    HELIUM_TRY(adapt_config(found.config, options.machine, cluster.dir()));
  }
  HELIUM_TRY(check_machine(found.config));
  HELIUM_ASSIGN(const BackupCheck check, check_backup(found.config, options.machine.store, *store, CheckDepth::kSizes));
  if (!check.problems.empty() && !options.skips_damaged) {
    return fail(ErrorCode::kCorrupt, fmt::format("the backup is incomplete or damaged: {}", check.problems.front()),
                "Nothing was changed. --dry-run lists all problems. Put the objects back, or pass --skip-damaged to "
                "restore what is intact.");
  }
  HELIUM_TRY(check_marker_is_unchanged(*store, options.key.cluster_id, original));

  HELIUM_TRY(make_dirs(cluster.dir()));
  hit_cli_failpoint();
  HELIUM_ASSIGN(const uint32_t incarnation, marker.take_over());
  hit_cli_failpoint();
  HELIUM_TRY(fence_lost_nodes(*store, options.key.cluster_id, node_markers, survivors.nodes));
  const backup::RestoreRecord record{.step = RestoreStep::kDownloaded,
                                     .incarnation = incarnation,
                                     .unknown_timelines = report_check(found.config, check).unknown_timelines,
                                     .problems = check.problems};
  // The record must be in control.db from the first moment, because it prevents a start.
  const state::RecordChanges& last = found.state.changes.back();
  state::RecordChanges addition{.revision = last.revision + 1, .last_number = last.last_number + 1};
  addition.written.emplace_back(backup::restore_document(record)).number = addition.last_number;
  for (state::Document& each : backup::cluster_key_documents({options.key}))
    addition.written.emplace_back(std::move(each)).number = ++addition.last_number;
  if (had_network) {
    // The nodes ignore orders with a lower revision than their last ones, which the uploaded state may lack.
    addition.revision = std::max(addition.revision, state::Revision{incarnation} << 32);
    HELIUM_ASSIGN(state::Document config,
                  take_place_of_first_node(cluster, uploaded, options.node, survivors, incarnation));
    addition.written.emplace_back(std::move(config)).number = ++addition.last_number;
  }
  found.state.changes.push_back(std::move(addition));
  HELIUM_TRY(state::create_control_db(cluster.dir() / "control.db", found.state.changes));
  hit_cli_failpoint();
  return {};
}

// No other node has survived, so none of the assigned computes can still run.
Status take_all_endpoints(state::Cluster& cluster) {
  HELIUM_ASSIGN(std::vector<state::Endpoint> endpoints, control::load_endpoints(cluster));
  for (state::Endpoint& endpoint : endpoints) {
    endpoint.node = cluster.config.own_node;
    HELIUM_TRY(control::stage_endpoint(cluster, endpoint));
    cluster.stage({control::kAssignmentKind, endpoint.name});
  }
  return {};
}

Status configure(state::Cluster& cluster, const RestoreOptions& options, backup::RestoreRecord& record) {
  return cluster.update([&](state::ClusterConfig& config) -> Status {
    HELIUM_TRY(adapt_config(config, options.machine, cluster.dir()));
    HELIUM_TRY(mark_started_purges(config, cluster.state()));
    if (const auto warning = drop_missing_certificate(config.proxy)) print_progress("warning: {}", *warning);
    // The uploaded state may lack the last assignments, so begin above all numbers of earlier incarnations.
    for (state::TenantConfig& tenant : config.tenants.change_all())
      for (state::ShardConfig& shard : tenant.shards)
        shard.assignment = std::max(shard.assignment, uint64_t{record.incarnation} << 32);
    if (!config.has_network()) HELIUM_TRY(take_all_endpoints(cluster));
    HELIUM_TRY(sources::stage_pause_of_all_sources(cluster));  // The original cluster may still use the slots.
    record.step = RestoreStep::kConfigured;
    cluster.stage(backup::restore_document(record));
    return {};
  });
}

Result<std::vector<Recovery>> attach_and_recover(const state::Cluster& cluster, const state::TenantConfig& tenant,
                                                 const RestoreOptions& options, bool skips_wal) {
  HELIUM_ASSIGN(state::Cluster own, state::Cluster::open());  // The attach stores its number, and other threads do too.
  Status attached = tenant.project.is_purging ? Status() : check_tenant_has_key(options.machine.store, tenant.id);
  if (attached) attached = attach_stored_shards(own, tenant.id);
  // A tenant that is absent from the store was being created or purged. Otherwise its timelines report the error.
  if (!attached && attached.error().code != ErrorCode::kNotFound &&
      (!options.skips_damaged || is_retryable(attached.error())))
    return fail(Error(attached.error()).context("project " + clients::project_label(cluster.config, tenant.id)));
  if (tenant.project.is_purging) return std::vector<Recovery>();
  if (!attached && attached.error().code != ErrorCode::kNotFound) {
    std::vector<Recovery> damaged;
    for (const state::TimelineConfig& each : tenant.timelines)
      damaged.push_back({.kind = Recovery::Kind::kDamaged, .timeline = each.id, .problem = attached.error().message});
    return damaged;
  }
  return recover_tenant(own, tenant, {"restore", options.accepts_loss, options.skips_damaged, skips_wal});
}

// An interrupted restore may have left daemons that are still starting, and start_daemons() does not wait for those.
Status start_storage(const state::Cluster& cluster) {
  const std::vector<node::Daemon> daemons = node::storage_daemons(cluster);
  HELIUM_TRY(state::publish_trust(cluster));
  HELIUM_TRY(node::start_daemons(daemons));
  for (const node::Daemon& daemon : daemons) {
    const std::optional<pid_t> pid = node::find_daemon(daemon);
    if (!pid) return fail(ErrorCode::kUnavailable, daemon.name + " has exited", "Run the command again.");
    HELIUM_TRY(node::wait_until_ready(daemon.name, *pid, daemon.status, daemon.files, 0, std::chrono::seconds(60),
                                      [](const std::string&) { return node::Readiness::kReady; }));
  }
  return {};
}

Status recover_branches(state::Cluster& cluster, const RestoreOptions& options, backup::RestoreRecord& record,
                        const Marker& marker) {
  HELIUM_ASSIGN(const std::set<TenantId> without_wal, find_tenants_without_wal(cluster.config, options));
  HELIUM_TRY(state::sync_state_files(cluster));
  HELIUM_TRY(start_storage(cluster));
  if (cluster.config.has_network()) {
    // The nodes may have got orders with start numbers that the uploaded state lacks.
    constexpr uint64_t kSkippedStartNumbers = 1'000'000;
    HELIUM_ASSIGN(const uint64_t next_start, control::commit_next_start_number(cluster, 0));
    HELIUM_TRY(control::commit_next_start_number(cluster, next_start + kSkippedStartNumbers));
    HELIUM_ASSIGN(const std::optional<MarkerRecord> claim, marker.newest_local());
    HELIUM_TRY(adopt_nodes(cluster, claim.value_or(MarkerRecord())));
  }
  const state::SharedList<state::TenantConfig> tenants = cluster.config.tenants;
  std::vector<std::vector<Recovery>> recoveries(tenants.size());
  HELIUM_TRY(for_each_project("Recovering", tenants.size(), [&](size_t index) -> Status {
    HELIUM_ASSIGN(recoveries[index],
                  attach_and_recover(cluster, tenants[index], options, without_wal.contains(tenants[index].id)));
    return {};
  }));
  return cluster.update([&](state::ClusterConfig& config) -> Status {
    for (size_t index = 0; index < tenants.size(); ++index) {
      for (const Recovery& recovery : recoveries[index]) {
        add_branch_row(config, tenants[index].id, recovery, describe_outcome(recovery), record.branches);
        // An earlier restore that did not finish may have created the successor.
        std::erase_if(record.unknown_timelines, [&](const std::vector<std::string>& row) {
          return recovery.has_successor() && row.at(1) == to_string(recovery.successor_id());
        });
      }
      HELIUM_TRY(stage_recoveries(cluster, tenants[index].id, recoveries[index]));
    }
    record.step = RestoreStep::kRecovered;
    cluster.stage(backup::restore_document(record));
    return {};
  });
}

Status stop_storage(const state::Cluster& cluster) {
  std::vector<node::Daemon> daemons = node::storage_daemons(cluster);
  std::rotate(daemons.begin(), daemons.begin() + 1, daemons.end());  // The broker stops last.
  std::erase_if(daemons, [](const node::Daemon& each) { return !node::find_daemon(each); });
  return node::stop_daemons(daemons, node::StopMode::kFast);
}

// No successor may get WAL before the store knows of it. Otherwise the next restore would derive the same id, and take
// the timeline for an empty one.
Status finish(state::Cluster& cluster, backup::RestoreRecord& record) {
  HELIUM_TRY(backup::upload_state(cluster));
  HELIUM_TRY(stop_storage(cluster));
  return cluster.update([&](state::ClusterConfig&) -> Status {
    record.step = RestoreStep::kFinished;
    cluster.stage(backup::restore_document(record));
    return {};
  });
}

Status check_may_resume(const state::Cluster& cluster, const RestoreOptions& options,
                        const backup::RestoreRecord& record, Marker& marker) {
  if (record.step == RestoreStep::kConfirmed || backup::load_cluster_key(cluster) != options.key)
    return fail(ErrorCode::kExists, fmt::format("a cluster already exists in '{}'", cluster.display_path()),
                "Nothing was changed. Restore into an empty directory. Set HELIUM_REPO_DIR to choose one.");
  if (record.step >= RestoreStep::kConfigured && cluster.object_store()->text != options.machine.store.text)
    return fail(ErrorCode::kInvalid,
                fmt::format("'{}' has a restore from {}", cluster.display_path(), cluster.object_store()->text),
                "Pass that object store to continue it, or restore into another directory.");
  return record.step == RestoreStep::kFinished ? Status() : marker.check();
}

}  // namespace

Result<state::ClusterConfig> load_downloaded_state(const backup::DownloadedState& downloaded, state::StateStore& copy) {
  HELIUM_TRY(copy.open(state::RecordStore::kInMemory, true));
  for (const state::RecordChanges& changes : downloaded.changes) HELIUM_TRY(copy.records().replay(changes));
  HELIUM_ASSIGN(const auto text, unless_missing(state::stored_content(copy, state::kConfigFile)));
  if (!text) return fail(ErrorCode::kCorrupt, "the copy of the state has no configuration");
  HELIUM_ASSIGN(state::ClusterConfig config, state::decode_config(*text));
  HELIUM_TRY(copy.load(config));
  HELIUM_TRY(mark_started_purges(config, copy));
  return config;
}

Result<StoreLocation> with_key_if_encrypted(StoreLocation location, const backup::ClusterKey& key,
                                            std::string_view encryption) {
  // A copy of a directory may lack this empty subdirectory, without which the store counts as unmounted.
  if (std::error_code ignored; location.is_directory() && !fs::exists(fs::path(location.text) / ".uploads", ignored))
    HELIUM_TRY(open_existing_store(location));
  HELIUM_ASSIGN(const auto stored, open_read_only_store(location));
  HELIUM_ASSIGN(const bool is_encrypted, seems_encrypted(*stored));
  if (!is_encrypted && encryption == "off") return location;
  if (!is_encrypted)
    return fail(ErrorCode::kInvalid, fmt::format("the object store {} is not encrypted, or is empty", location.text),
                "Check its address and its prefix. If your cluster's store was not encrypted, pass "
                "--store-encryption off. If it was, someone may have replaced its objects.");
  HELIUM_ASSIGN(location.key_file, key_file_in_memory(format_wrapping_keys({key.wrapping_key()})));
  HELIUM_TRY(check_key_fits_store(stored, location.key_file, key));
  return location;
}

Result<RestoreReport> preview_restore(RestoreOptions options) {
  HELIUM_ASSIGN(options.machine.store, with_key_if_encrypted(options.machine.store, options.key, options.encryption));
  HELIUM_TRY(check_store_is_current(options));
  const StoreLocation& location = options.machine.store;
  HELIUM_ASSIGN(const std::shared_ptr<ObjectStore> store, open_read_only_store(location));
  HELIUM_ASSIGN(const Backup found, download_backup(*store, options));
  HELIUM_TRY(read_marker(*store, options.key.cluster_id));
  HELIUM_TRY(read_node_markers(*store, found.config));
  HELIUM_ASSIGN(const BackupCheck check, check_backup(found.config, location, *store, CheckDepth::kContent));
  return report_check(found.config, check);
}

Result<RestoreReport> restore_cluster(RestoreOptions options) {
  HELIUM_ASSIGN(options.machine.store, with_key_if_encrypted(options.machine.store, options.key, options.encryption));
  HELIUM_TRY(check_store_is_current(options));
  HELIUM_ASSIGN(const std::shared_ptr<ObjectStore> store, open_existing_store(options.machine.store));
  HELIUM_ASSIGN(const state::Cluster target, state::Cluster::locate());
  Marker marker(store, Marker::options_for({options.key.cluster_id, target.dir().string()}, options.machine.store));
  const bool resumes = target.exists();
  if (!resumes) HELIUM_TRY(claim_and_download(target, options, store, marker));

  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::WorkLock only_restore, state::lock_daemons(cluster));
  HELIUM_ASSIGN(backup::RestoreRecord record, backup::load_restore_record(cluster));
  if (resumes) {
    HELIUM_TRY(check_may_resume(cluster, options, record, marker));
    print_line("{}", record.step == RestoreStep::kFinished ? "The restore has already finished"
                                                           : "Continuing the interrupted restore");
  }
  if (record.step == RestoreStep::kDownloaded) HELIUM_TRY(configure(cluster, options, record));
  if (record.step == RestoreStep::kConfigured) {
    if (Status recovered = recover_branches(cluster, options, record, marker); !recovered) {
      (void)stop_storage(cluster);
      return fail(std::move(recovered).error());
    }
  }
  if (record.step == RestoreStep::kRecovered) HELIUM_TRY(finish(cluster, record));
  return RestoreReport{record.branches, record.unknown_timelines, record.problems};
}

}  // namespace helium::restore
