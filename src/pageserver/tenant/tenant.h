// Tenant runs the timelines of one shard of a tenant. It has one Timeline and one WalReceiver for each store in its
// layer::TenantStore.
//
// tenant.cc implements loading, attaching, deletion and history retention. timeline_creation.cc creates roots and
// branches, and rebuild.cc rebuilds branches. Only shard 0 takes such requests. It passes their results on
// (shard_coordination.cc), and the other shards apply them (shard_updates.cc).
//
// The file <datadir>/tenants/<tenant>/tenant marks that the tenant exists. pageserver/layer/tree/tenant_store.h
// describes the other files in that directory.
//
// When a store is replaced, because the object store had a later index or by a rebuild, its Timeline is replaced too.
// Connections to the old Timeline are closed, and the clients reconnect. Errors are those of TenantStore. Thread safe.

#pragma once

#include <map>
#include <mutex>
#include <set>
#include <shared_mutex>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/tree/tenant_store.h"
#include "pageserver/tenant/heat_map_uploader.h"
#include "pageserver/tenant/tenant_config.h"
#include "pageserver/tenant/timeline.h"
#include "pageserver/wal/wal_expiry.h"
#include "pageserver/wal/wal_receiver.h"
#include "common/object_store/wal_dir.h"
#include "pageserver/shards/other_shards.h"
#include "pageserver/shards/shard_client.h"
#include "pageserver/shards/split_rules.h"

namespace helium::pageserver {

class ProjectTemplates;  // pageserver/ingest/project_templates.h

struct TenantsOptions {
  std::filesystem::path data_dir;
  std::filesystem::path pg_distrib_dir, pg_records_dir;  // The arguments of find_pg_bin_dir(). Both may be empty.
  std::optional<HostPort> broker;
  std::shared_ptr<ObjectStore> object_store;  // If null, the local disk has the only copy.
  std::string owner = "1";                    // This pageserver's name as a tenant's owner in the object store.
  uint64_t memory_bytes = 1 << 30;            // The budget for the open and frozen layers of all timelines.
  std::chrono::seconds gc_period{60};
  TimelineOptions timeline;
  layer::StoreOptions store = layer::StoreOptions::defaults();
  // If set, it must succeed before a tenant is claimed without an explicit order. It returns kFenced if this is an old
  // image or a copy of the cluster (common/object_store/marker.h).
  std::function<Status()> check_marker = nullptr;
  std::shared_ptr<ProjectTemplates> templates = nullptr;  // Tenants::open() sets it.
  std::string address{};  // HOST:PORT at which other pageservers reach the management API.
  ShardTransport shard_transport = call_shard_at;
  ShardBug shard_bug = ShardBug::kNone;
};

// A timeline, or the reason why it could not be loaded.
struct TimelineEntry {
  TenantTimelineId id;
  std::shared_ptr<Timeline> timeline;  // Null if the timeline is broken.
  std::shared_ptr<WalReceiver> receiver;
  std::optional<TimelineId> ancestor_id;
  std::string broken_reason;

  // Returns the safekeepers that may have the timeline's WAL: those known from the broker, plus `extra`.
  std::vector<HostPort> wal_sources(const std::vector<HostPort>& extra) const;
  TimelineReport report() const;
};

struct ShardsStatus {
  ShardMap map;
  bool is_ready = false;  // True if the running split can be committed.
  std::vector<ShardStatus> shards;
};
HELIUM_FIELDS(ShardsStatus, map, is_ready, shards)

struct ImageProgress;

struct NewTimeline {
  TimelineId id;
  // The PostgreSQL major version of a root timeline, by default the newest installed one. A branch has its ancestor's.
  std::optional<int> pg_version;
  // Whether a root timeline uses data checksums. The default is that of initdb in its PostgreSQL version.
  std::optional<bool> data_checksums;
  std::optional<TimelineId> ancestor_id;  // If set, the timeline is a branch.
  std::optional<Lsn> ancestor_start_lsn;  // The default is the end of the ancestor's ingested WAL.
  // If true, `ancestor_start_lsn` is not rounded down to a stored WalPosition. It may then also be a record end that
  // the ancestor has not ingested yet (record_end.h).
  bool exact = false;
  // Safekeepers with the ancestor's WAL, in addition to those known from the broker.
  std::vector<HostPort> safekeepers;
  // If set, a root is created from this cleanly stopped cluster instead of by initdb.
  std::filesystem::path import_from = {};
  ImageProgress* progress = nullptr;  // Optional. Receives the progress of creating a root.
  bool from_template = false;         // If true, a root starts from the project template.
  // If set, this function imports the content of a root that begins at `fill_lsn`. It needs `progress`.
  std::function<Status(layer::TimelineStore&)> fill = {};
  Lsn fill_lsn = {};
};

class Tenant {
 public:
  using AttachMode = layer::TenantStore::AttachMode;
  // Returns <datadir>/tenants/<id>.
  static std::filesystem::path dir(const TenantsOptions& options, const ShardId& id);
  // Creates the directory of an empty tenant, atomically and durably.
  static Status make_dir(const TenantsOptions& options, const ShardId& id);

  // Removes the objects of a shard whose claim marks it as deleted. For shard 0, that includes all shards and the WAL.
  static Status remove_from_store(const TenantsOptions& options, const ShardId& id);

  // Loads the tenant from the local disk. `on_added` is called for each timeline once it can be found. `options` must
  // outlive the tenant. `attach_mode` and `assignment` are passed to TenantStore::attach().
  Tenant(const ShardId& id, const TenantsOptions& options, AttachMode attach_mode, std::optional<uint64_t> assignment,
         std::function<void(const TimelineEntry&)> on_added);
  ~Tenant() { close(); }

  const TenantId& id() const { return id_.tenant; }
  const ShardId& shard_id() const { return id_; }
  // Returns the generation under which this pageserver owns the tenant (layer::Claim), or 0 without an object store.
  uint32_t generation() const { return stores_.remote() ? stores_.remote()->generation() : 0; }
  bool is_broken() const { return !broken_reason_.empty(); }
  const std::string& broken_reason() const { return broken_reason_; }
  bool is_closed() const { return is_closed_; }
  bool was_deleted() const { return stores_.was_deleted(); }
  // Checks that the tenant is fully operational. Returns kCorrupt if it is broken, kUnavailable if it is not attached
  // yet, and kFenced if another pageserver owns it.
  Status check_active() const;
  // Does any pending work: attaches the tenant, reads its settings, and completes deletions and promotions.
  Status run_pending_work();
  // Checks that a primary may start. Returns kUnavailable while the first attach is running, because the object store
  // may be newer than the local disk. If the object store fails or hangs, the start is allowed after a few seconds.
  // However, after a reboot or a copy of the directory (attach_stamp.h), this returns kExists until an attach succeeds.
  Status check_primary_may_start() const;
  std::string attach_error() const;  // Returns the error of the last attach, or an empty string if it succeeded.
  // Uploads all data, closes the tenant, and records `successor` in the object store as the new owner (layer::Claim).
  // If another pageserver already owns the tenant, this only runs check_all_in_store() and closes it. If `successor` is
  // Claim::kDeleted, nothing is uploaded, and a tenant that another pageserver owns causes kFenced.
  Status release_ownership(std::string_view successor);
  // Flushes and uploads all timelines, so that the next owner has little WAL to ingest. It may lock tree_mutex_.
  Status upload();
  // Returns kExists if the object store lacks a timeline, or has lost a layer that is on the local disk.
  Status check_all_in_store() const;
  // Repairs an object that the check of this timeline's backup has reported (recovery/backup_check.h), except for WAL.
  Status repair_object(const TimelineId& id, const std::string& key);
  void stop();  // Flushes as much as the disk allows, and closes the tenant.
  // Stops a tenant that another pageserver owns, once `seconds` have passed since the first call. The delay lets its
  // computes switch over.
  void stop_if_lost_for(layer::UnixSeconds seconds);
  // Checks in the object store who owns the tenant, and stops the tenant at once if it is another pageserver.
  void stop_if_lost();

  // Returns kNotFound for an unknown timeline, or kUnavailable if it may still be loaded from the object store.
  Result<TimelineEntry> find_entry(const TimelineId& id) const;
  // Like find_entry(), but returns kCorrupt for a broken timeline, and kUnavailable for one that a running takeover has
  // not reached yet. The takeover then handles that timeline next.
  Result<std::shared_ptr<Timeline>> find(const TimelineId& id) const;
  std::vector<TimelineEntry> timelines() const;
  // Reports that `safekeeper` has the timeline's WAL up to `upto`.
  void hint_source(const TimelineId& id, const HostPort& safekeeper, Lsn upto) const;

  // Creates a root or a branch. Creating a branch takes a few milliseconds regardless of its size.
  Result<std::shared_ptr<Timeline>> create_timeline(const NewTimeline& request);
  // Creates a root from `request.import_from` and updates `request.progress`. This may take hours. Meanwhile,
  // operations that need the exclusive tree lock return kUnavailable. stop() cancels the import.
  Status import_timeline(const NewTimeline& request);
  // Deletes a timeline, including its layers and WAL in the object store. The call may be repeated. Returns kExists if
  // the timeline has branches or a connected primary.
  Status delete_timeline(const TimelineId& id);
  bool has_deleted(const TimelineId& id) const { return stores_.is_deleted(id); }
  // Promotes a branch to a root (see TenantStore::promote()) while its computes keep running. Returns kUnavailable if
  // an ancestor has not reached the branch point.
  Status promote(const TimelineId& id);
  // Returns true while promote() is running. A promotion blocks all changes to the tenant, and can take long on S3.
  bool is_promoting() const { return is_promoting_; }

  // Discards the data of a branch and all its descendants, so that each ingests its WAL again from its branch point.
  // The call first reads all of that WAL to check that it exists, and blocks for that time. Ingest then runs in the
  // background. Returns the timeline ids, ancestors first.
  //
  // Nothing is changed after these errors:
  // - kNotFound, kCanceled.
  // - kInvalid: the timeline is a root.
  // - kUnavailable: a branch was created meanwhile, a compute uses one of the timelines, or no safekeeper responds.
  // - kLsnTooOld: no safekeeper has all WAL of one of the timelines.
  //
  // After a disk error, the timelines that were not reset yet are unchanged, and the call can be repeated.
  Result<std::vector<TimelineId>> rebuild(const TimelineId& id, const std::vector<HostPort>& safekeepers,
                                          const std::atomic<bool>& canceled);

  // Returns kUnavailable until the settings are loaded, and kCorrupt if they are damaged.
  Result<TenantConfig> config() const;
  // Changes and saves the settings that the JSON object names. Returns all settings.
  Result<TenantConfig> change_config(std::string_view json_text);
  // Advances the GC cutoffs to the start of the retention period at `now`, and expires old WAL. Processes all
  // timelines, or just `only_timeline`. Continues after an error and returns the first one.
  Status expire_history(layer::UnixSeconds now, std::optional<TimelineId> only_timeline = std::nullopt);

  // Heat maps are uploaded only for a tenant that has a secondary.
  bool uploads_heat_map() const { return heat_map_.is_enabled(); }
  Status set_heat_map_uploads(bool is_enabled);
  bool is_heat_map_due() const { return heat_map_.is_due(); }
  Result<bool> upload_heat_map();  // Returns false if it has not changed, and so was not uploaded.

  // --- Shards. These functions are for shard 0, except for apply_update(). ---

  Result<ShardsStatus> shards_status() const;  // Uses the latest reports, and does not wait.
  // Takes one step of a split. Errors: those of map_after_step(), and kUnavailable while a shard is not ready for it.
  Status split(SplitStep step, const SplitRequest& request);
  Result<nlohmann::json> call_shard(uint32_t number, const ShardCall& call);  // Any shard may call shard 0.
  // Calls the shards from 1 to `count` - 1 concurrently. On another shard than 0, it returns no responses.
  Result<std::vector<nlohmann::json>> call_other_shards(uint32_t count, const ShardCall& call);
  bool has_shard_work() const;  // While this is true, the next two functions must be called periodically.
  // Sends the other shards what they lack, and collects their progress. Returns kUnavailable if one does not respond.
  using Urgency = OtherShards::Urgency;
  Status update_other_shards(Urgency urgency, std::optional<TimelineId> next_promotion = std::nullopt);
  Status delete_discarded_shards();  // Deletes the new shards of canceled splits.
  // Waits until a compute can start on a new root. Returns early if the root or the tenant goes away.
  void wait_until_copied(const TimelineId& root, const std::atomic<bool>& canceled);
  // While the handle exists, shard 0 does not describe the timeline, and another shard reports no upload of it.
  std::shared_ptr<void> withhold_from_shards(const TimelineId& id);
  Result<ShardReport> apply_update(const ShardUpdate& update);

 private:
  // These are defined in shard_coordination.cc.
  struct TreeDescription {
    std::vector<TimelineUpdate> timelines;  // ancestors first
    Status completeness;                    // An error if a timeline is left out.
  };
  TreeDescription describe_tree() const;
  bool is_withheld(const TimelineId& id) const;
  Status for_other_shards(uint32_t count, const std::function<Status(uint32_t)>& work) const;
  Status update_shard(const ShardId& shard, Urgency urgency, std::optional<TimelineId> next_promotion);
  Result<bool> narrow_copied_trees(const ShardMap& map);
  Status bring_shards_in_step(std::optional<TimelineId> next_promotion = std::nullopt);
  Status load_shard_map();
  Status store_shard_map(const ShardMap& map) REQUIRES(shard_map_mutex_);
  Status check_may_commit() const;
  // These are defined in shard_updates.cc.
  Status apply_promotion(const ShardUpdate& update);
  Status apply_timeline(const TimelineUpdate& update, const ShardMap& map, Clock::time_point deadline);
  Status add_described_timeline(const TimelineDescription& wanted, const ShardMap& map, Clock::time_point deadline);
  Status upload_inherited_data(const TimelineId& id);
  // These change only this shard.
  Result<std::shared_ptr<Timeline>> create_timeline_here(const NewTimeline& request);
  Result<std::shared_ptr<Timeline>> add_entry(const layer::TenantStore::Member& member,
                                              std::shared_ptr<Timeline> ancestor);
  Status delete_timeline_here(const TimelineId& id);
  Status promote_here(const TimelineId& id, const layer::TenantStore::Choices& choices);
  Result<std::vector<TimelineId>> reset_subtree(const std::vector<TimelineEntry>& checked,
                                                const std::vector<HostPort>& safekeepers);
  Status rebuild_other_shards(const std::vector<TimelineEntry>& entries, const std::vector<HostPort>& safekeepers);

  using TreeLock = std::unique_lock<std::shared_mutex>;
  // Locks tree_mutex_ exclusively. It never waits for an import, because the caller's thread and locks also serve other
  // tenants.
  // With `during_backups`, an import that is still receiving a base backup does not count.
  Result<TreeLock> lock_tree(bool during_backups = false);
  Status fill_without_tree_lock(const NewTimeline& request, layer::TimelineStore& store);
  TreeLock cancel_imports_and_lock_tree();
  Status load();
  Status load_config();
  Status check_may_claim();
  Status attach();  // Requires an exclusive lock on tree_mutex_.
  bool is_compared_with_store() const { return !stores_.remote() || has_listed_wal_; }
  void load_offloaded_wal_ends();  // Fills offloaded_wal_ends_. Requires an exclusive lock on tree_mutex_.
  void close();
  TimelineEntry open_entry(const layer::TenantStore::Member& member, std::shared_ptr<Timeline> ancestor) const;
  void sync_timelines_with_stores();  // Updates timelines_ to match stores_. Requires an exclusive lock on tree_mutex_.
  Status finish_deletions();
  // For a loop over timelines(), in which work on one of them has failed. The caller must not hold tree_mutex_.
  bool was_timeline_deleted(const TimelineId& id);
  Status expire_wal(const Timeline& timeline);
  Status check_in_store(const TimelineId& id, const layer::RemoteObjects& remote_objects) const;
  Result<std::shared_ptr<layer::TimelineStore>> create_root(const NewTimeline& request);
  Result<std::shared_ptr<layer::TimelineStore>> create_branch(const NewTimeline& request,
                                                              const TimelineEntry& ancestor);
  Result<std::vector<TimelineEntry>> subtree(const TimelineId& root) const;

  const ShardId id_;
  const TenantsOptions& options_;
  const std::function<void(const TimelineEntry&)> on_added_;
  const AttachMode attach_mode_;
  const std::optional<uint64_t> assignment_;
  // When the tenant was last loaded or attached, or its timelines were reopened.
  std::atomic<layer::UnixSeconds> loaded_at_;
  std::atomic<layer::UnixSeconds> lost_at_{0};
  std::string broken_reason_;  // Constant after construction.
  std::atomic<bool> is_closed_{false}, is_promoting_{false};
  std::atomic<bool> first_attach_ended_{false}, has_listed_wal_{false};
  const Clock::time_point constructed_at_ = Clock::now();

  const std::shared_ptr<OtherShards> other_shards_ = std::make_shared<OtherShards>(options_.shard_bug);
  ShardClient shard_client_{options_.object_store, options_.shard_transport};
  std::atomic<bool> may_have_discarded_shards_{false};
  // On shard 0, it serializes promotions, rebuilds and the steps of splits. On the others, it serializes updates. It is
  // locked first.
  Mutex restructure_mutex_;
  std::pair<uint32_t, uint64_t> last_update_ GUARDED_BY(restructure_mutex_);  // Its generation and sequence.
  std::string last_sender_ GUARDED_BY(restructure_mutex_);
  std::array<Mutex, pg::kShardsMax>
      update_mutexes_;     // Each serializes the updates of a shard. Locked before tree_mutex_.
  Mutex shard_map_mutex_;  // Serializes reading and writing the map. Locked after tree_mutex_.

  // Locked before tree_mutex_, and held while waiting for the exclusive tree lock, so that no import starts meanwhile.
  Mutex imports_mutex_;
  std::set<ImageProgress*> imports_ GUARDED_BY(imports_mutex_);
  size_t unlocked_imports_ GUARDED_BY(imports_mutex_) = 0;  // How many of them do not hold tree_mutex_.
  // Serializes changes to the tree of timelines. Timeline creation, GC and WAL expiry take it shared. All other changes
  // of stores_ (attach, rebuild, promotion, deletion, new settings, stop) take it exclusively. Reads do not take it.
  // std::shared_mutex has no annotations, so the thread-safety analysis does not check this lock.
  std::shared_mutex tree_mutex_;
  layer::TenantStore stores_;
  HeatMapUploader heat_map_;
  WalExpiry wal_expiry_;
  // For each timeline, the LSN up to which the object store had its committed WAL when the tenant was attached. Guarded
  // by tree_mutex_.
  std::map<TimelineId, Lsn> offloaded_wal_ends_;

  mutable Mutex mutex_;  // Only held briefly.
  std::map<TimelineId, TimelineEntry> timelines_ GUARDED_BY(mutex_);
  // During a takeover: the timelines that must not be served yet, and the timelines that find() has refused.
  std::set<TimelineId> not_ready_ GUARDED_BY(mutex_);
  mutable std::set<TimelineId> awaited_ GUARDED_BY(mutex_);
  std::map<TimelineId, std::weak_ptr<void>> withheld_ GUARDED_BY(mutex_);
  std::set<TimelineId> being_rebuilt_ GUARDED_BY(mutex_);
  std::string attach_error_ GUARDED_BY(mutex_);
  Status marker_refusal_ GUARDED_BY(mutex_);  // An error while the marker keeps the tenant from being claimed.
  Result<TenantConfig> config_ GUARDED_BY(mutex_) =
      fail(ErrorCode::kUnavailable, "the tenant's settings are not loaded yet", "Try again.");
};

}  // namespace helium::pageserver
