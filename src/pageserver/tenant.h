// Tenant: the timelines of one tenant at work: one Timeline and one WalReceiver over each store of its layer::TenantStore.
//
//   tenant.cc  loading, attaching, deleting, history     timeline_creation.cc  roots and branches     rebuild.cc
//
//   <datadir>/tenants/<tenant>/tenant     it exists; beside it what layer/tenant_store.h describes
//
// When stores are replaced (the object store had later indexes, a rebuild) so are their timelines: connections to the old
// ones are closed, and come back. Errors: those of TenantStore. Threads: safe from any.

#pragma once

#include <map>
#include <mutex>
#include <set>
#include <shared_mutex>

#include "layer/tenant_store.h"
#include "pageserver/tenant_config.h"
#include "pageserver/timeline.h"
#include "pageserver/wal_expiry.h"
#include "pageserver/wal_receiver.h"
#include "store/wal_folder.h"

namespace helium::pageserver {

struct TenantsOptions {
  std::filesystem::path data_dir;
  std::filesystem::path pg_distrib_dir;  // empty: Debian's places
  std::optional<HostPort> broker;
  std::shared_ptr<ObjectStore> object_store;  // empty: the local disk is the truth
  std::string owner = "1";                    // this pageserver, in claims
  uint64_t memory_bytes = 1 << 30;            // for the open and frozen layers of all timelines
  std::chrono::seconds gc_period{60};
  TimelineOptions timeline;
  layer::StoreOptions store = layer::StoreOptions::defaults();
};

// A timeline, or why it could not be loaded.
struct TimelineEntry {
  TenantTimelineId id;
  std::shared_ptr<Timeline> timeline;  // empty when broken
  std::shared_ptr<WalReceiver> receiver;
  std::optional<TimelineId> ancestor_id;
  std::string broken;

  // Where its WAL may be: at those that the broker told of, and at these.
  std::vector<HostPort> wal_sources(const std::vector<HostPort>& named) const;
};

struct ImageProgress;

struct NewTimeline {
  TimelineId id;
  std::optional<int> pg_version;          // of a root, 15 if not given; a branch has its ancestor's
  std::optional<bool> data_checksums;     // of a root; else as the version's initdb does
  std::optional<TimelineId> ancestor_id;  // makes it a branch
  std::optional<Lsn> ancestor_start_lsn;  // none: the ancestor's end, as far as we have it
  bool exact = false;                     // not rounded down; may lie ahead, where a record ends (record_end.h)
  std::vector<HostPort> safekeepers;      // that have the ancestor's WAL, besides those that the broker told of
  std::filesystem::path import_from = {};  // a root is made of this cleanly stopped cluster, not by initdb
  ImageProgress* progress = nullptr;       // of a root, if somebody watches
};

class Tenant {
 public:
  using Take = layer::TenantStore::Take;
  static std::filesystem::path folder(const TenantsOptions& options, const TenantId& id);
  static Status make_folder(const TenantsOptions& options, const TenantId& id);

  // Loads it from the local disk. `on_added` is told of each timeline once it can be found. `options` outlive it.
  Tenant(const TenantId& id, const TenantsOptions& options, Take take, std::function<void(const TimelineEntry&)> on_added);
  ~Tenant() { close(); }

  const TenantId& id() const { return id_; }
  uint32_t generation() const { return stores_.remote() ? stores_.remote()->generation() : 0; }
  bool is_broken() const { return !broken_.empty(); }
  const std::string& why_broken() const { return broken_; }
  bool is_closed() const { return is_closed_; }
  bool was_deleted() const { return stores_.was_deleted(); }
  // Why it cannot do all: kCorrupt: it is broken; kUnavailable: not attached yet; kFenced: somebody else has it.
  Status check_active() const;
  // Attaches it, reads its settings, ends deletions and promotions: as far as these are still to do.
  Status catch_up();
  // Returns kUnavailable while the first attach is still running, because the object store may be newer than the local
  // disk. A primary does not start before then. An object store that fails or hangs delays it by a few seconds at most.
  // After a boot or a copy of the directory (attach_stamp.h), the attach must succeed. Otherwise this returns kExists.
  Status check_primary_may_start() const;
  std::string attach_error() const;  // why the last attach failed; empty if it did not
  // The object store has all of it afterwards, it is closed, and its claim is `successor`'s (layer::Claim). One that somebody
  // else has is only closed.
  Status give_up(std::string_view successor);
  // Flushes all timelines, and uploads them: who attaches it next has little WAL to read.
  Status upload();
  Status check_all_in_store() const;  // kExists: the object store lacks a timeline, or has lost a layer that is here
  void stop();  // flushes what the disk takes, and closes
  // For one that somebody else has: so long after the first call. Until then its computes can change over.
  void stop_if_lost_for(layer::UnixSeconds seconds);
  void stop_if_lost();  // asks the object store, and grants no time

  // kNotFound; kUnavailable where the object store may still bring it.
  Result<TimelineEntry> find_entry(const TimelineId& id) const;
  Result<std::shared_ptr<Timeline>> find(const TimelineId& id) const;  // also kCorrupt: it is broken
  std::vector<TimelineEntry> timelines() const;
  // A safekeeper that has the timeline's WAL up to `upto`.
  void hint_source(const TimelineId& id, const HostPort& safekeeper, Lsn upto) const;

  // A branch takes a few milliseconds whatever its size.
  Result<std::shared_ptr<Timeline>> create_timeline(const NewTimeline& request);
  // The same with `import_from` and `progress`. It may take hours: what needs the tree alone is kUnavailable meanwhile, and stop()
  // cancels it.
  Status import_timeline(const NewTimeline& request);
  // With its layers and its WAL in the object store. May be repeated. Errors: kExists: it has branches, or a compute.
  Status delete_timeline(const TimelineId& id);
  // As TenantStore has it; computes go on meanwhile. Errors: kUnavailable: an ancestor has not come to the branch point.
  Status promote(const TimelineId& id);
  bool is_promoting() const { return is_promoting_; }  // all that changes the tenant would wait for that, on S3 perhaps for long

  // Forgets what a branch, and all branches that hang on it, have of their own, and takes it again from WAL,
  // each from its branch point on. All the WAL that it was made of is read through first, so it takes as long as that;
  // ingest follows. The ids, ancestors first.
  // Errors: kNotFound; kInvalid: a root; kUnavailable: a branch came meanwhile, a compute uses one of them, or no safekeeper
  // answers; kLsnTooOld: none has all of one's WAL; kCanceled. Then nothing was changed.
  // Those of the disk: those that were not made empty before are there as they were, and it can be asked for again.
  Result<std::vector<TimelineId>> rebuild(const TimelineId& id, const std::vector<HostPort>& safekeepers,
                                          const std::atomic<bool>& canceled);

  Result<TenantConfig> config() const;
  Result<TenantConfig> change_config(std::string_view json_text);
  // Raises the cutoffs of its timelines, or of one, to the window as of `now`, and lets WAL expire. The first error, when all were tried.
  Status forget_history(layer::UnixSeconds now, std::optional<TimelineId> only = std::nullopt);

 private:
  using TreeLock = std::unique_lock<std::shared_mutex>;
  Result<TreeLock> lock_tree();  // never waits for an import: the caller's thread and locks serve other tenants too
  TreeLock cancel_imports_and_lock_tree();
  Status load();
  Status load_config();
  bool is_compared_with_store() const { return !stores_.remote() || has_listed_wal_; }
  void note_offloaded_wal();  // with tree_mutex_ for itself
  void close();
  TimelineEntry open_entry(const layer::TenantStore::Member& member, std::shared_ptr<Timeline> ancestor) const;
  void follow_stores();  // with tree_mutex_ for itself
  Status finish_deletions();
  Status expire_wal(const Timeline& timeline);
  Status check_in_store(const TimelineId& id, const layer::RemoteObjects& there) const;
  Result<std::shared_ptr<layer::TimelineStore>> create_root(const NewTimeline& request);
  Result<std::shared_ptr<layer::TimelineStore>> create_branch(const NewTimeline& request, const TimelineEntry& ancestor);
  Result<std::vector<TimelineEntry>> subtree(const TimelineId& root) const;

  const TenantId id_;
  const TenantsOptions& options_;
  const std::function<void(const TimelineEntry&)> on_added_;
  const Take take_;
  std::atomic<layer::UnixSeconds> loaded_at_;  // when it was last loaded or attached, or timelines were reopened
  std::atomic<layer::UnixSeconds> lost_at_{0};
  std::string broken_;  // constant after construction
  std::atomic<bool> is_closed_{false}, is_promoting_{false};
  std::atomic<bool> first_attach_ended_{false}, has_listed_wal_{false};
  const Clock::time_point constructed_at_ = Clock::now();

  std::mutex imports_mutex_;  // before tree_mutex_, and held while waiting to have that alone: no import slips in
  std::set<ImageProgress*> imports_;
  std::shared_mutex tree_mutex_;  // shared by creations; who changes stores_ otherwise has it alone. Reads never need it
  layer::TenantStore stores_;
  WalExpiry wal_expiry_;
  std::map<TimelineId, Lsn> offloaded_wal_ends_;  // as of the attach; guarded like stores_

  mutable std::mutex mutex_;  // guards what follows; never held for long
  std::map<TimelineId, TimelineEntry> timelines_;
  std::string attach_error_;
  Result<TenantConfig> config_ = fail(ErrorCode::kUnavailable, "the tenant's settings are not read yet: try again");
};

}  // namespace helium::pageserver
