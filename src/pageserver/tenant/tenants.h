// Tenants is the set of tenants on a pageserver. It contains those under <datadir>/tenants, and those that the object
// store records as owned by this pageserver. It adds and removes tenants and forwards broker updates to them.
// Maintenance does their periodic background work.
//
// Each shard of a tenant counts as a tenant here, and a TenantId stands for shard 0.
//
// A broken tenant does not affect the others, and none of its files are removed. Startup removes only the leftovers of
// an unfinished creation or removal, which have a special name (pageserver/layer/partial_dir.h).
//
// With more than kLoadedAtStartMax tenants, the start loads none. Each is then loaded by its first lookup, or in the
// background.
//
// Errors are kExists, kNotFound, kInvalid and those of Tenant. Thread safe.

#pragma once

#include <array>

#include "common/base/threads/mutex.h"
#include "common/base/threads/thread_pool.h"
#include "common/broker_client/client.h"
#include "pageserver/tenant/tenant.h"
#include "pageserver/wal/broker_updates.h"

namespace helium::pageserver {

class Maintenance;
class Secondaries;

class Tenants {
 public:
  static constexpr size_t kLoadedAtStartMax = 16;
  static constexpr size_t kConcurrentAttaches = 48;

  // Loads the tenants from the local disk and waits briefly for the object store. Slower work continues in the
  // background.
  static Result<std::unique_ptr<Tenants>> open(TenantsOptions options);
  ~Tenants();  // Calls stop().
  const TenantsOptions& options() const { return options_; }

  Status create_tenant(const TenantId& id);
  // Takes over a tenant from the object store. Its previous owner can then no longer publish or delete anything.
  // `assignment` is the number of the control plane's order. If a later order was already executed, the call returns
  // kExists and changes nothing. An order without a number is always executed.
  Status attach_tenant(const ShardId& id, std::optional<uint64_t> assignment = std::nullopt);
  // Returns the tenant's current claim in the object store. Its generation is 0 if there is none.
  Result<layer::Claim> read_newest_claim(const ShardId& id) const;
  // Removes the tenant from this pageserver's disk. Its data stays in the object store.
  Status detach_tenant(const ShardId& id);
  // Removes the local files of a tenant that another pageserver now owns, and only reads the object store. The call may
  // be repeated. Returns kExists if this pageserver still owns the tenant.
  Status forget_tenant(const ShardId& id);
  // Deletes all data of the tenant, including its WAL in the object store. A shard other than 0 is refused with
  // kInvalid, unless its tenant is deleted or its split is canceled. The call may be repeated.
  Status delete_tenant(const ShardId& id);
  // Adds the tenants that this pageserver owns according to the object store. Until this has succeeded, looking up an
  // unknown tenant returns kUnavailable.
  Status discover();

  // Makes this pageserver a secondary of the tenant, until it is attached here. Returns kExists if the tenant is here.
  Status add_secondary(const ShardId& id);
  Secondaries& secondaries() const { return *secondaries_; }

  // Returns kUnavailable for a tenant of which this pageserver is a secondary, because callers take kNotFound as final.
  // If the tenant is not loaded yet, this loads it and waits up to a second for its attach.
  Result<std::shared_ptr<Tenant>> tenant(const ShardId& id) const;
  std::vector<std::shared_ptr<Tenant>> tenants() const;  // Returns the loaded tenants.
  std::set<ShardId> unloaded_tenants() const;
  size_t count() const;  // Includes the tenants that are not loaded yet.
  // Loads one more tenant, without attaching it. Returns null if all are loaded.
  std::shared_ptr<Tenant> load_next();
  // Returns the tenants that were added or looked up since the previous call.
  std::set<ShardId> take_used();
  std::shared_ptr<Tenant> find_loaded(const ShardId& id) const;  // May return null. It does not count as a lookup.
  // Returns up to `count` loaded tenants that follow `position`, and advances it. The first tenant follows the last.
  std::vector<ShardId> next_in_rotation(ShardId& position, size_t count) const;
  std::vector<TimelineEntry> all_timelines() const;

  // These functions forward to the Tenant.
  Result<std::shared_ptr<Timeline>> create_timeline(const TenantId& id, const NewTimeline& request);
  Result<std::shared_ptr<Timeline>> find(const ShardId& shard, const TimelineId& id) const;
  Result<std::shared_ptr<Timeline>> find(const TenantTimelineId& id) const { return find(id.tenant, id.timeline); }
  Result<TimelineEntry> find_entry(const ShardId& shard, const TimelineId& id) const;
  Result<TimelineEntry> find_entry(const TenantTimelineId& id) const { return find_entry(id.tenant, id.timeline); }
  Result<std::vector<TimelineEntry>> list_timelines(const ShardId& id) const;
  void hint_source(const ShardId& shard, const TimelineId& id, const HostPort& safekeeper, Lsn upto) const;
  // Calls Tenant::rebuild(). Returns kExists if another rebuild is running, because a rebuild may take hours and
  // occupies one of the API's few threads even after its client disconnects.
  Result<std::vector<TimelineId>> rebuild(const ShardId& shard, const TimelineId& id,
                                          const std::vector<HostPort>& safekeepers);
  // Makes rebuilds that are still reading WAL, and all later ones, fail with kCanceled. Call it before the pageserver
  // stops.
  void cancel_rebuilds() { rebuilds_canceled_ = true; }

  // Freezes and flushes as much as the disk allows, then stops all threads.
  void stop();

 private:
  explicit Tenants(TenantsOptions options);
  Status load();
  Mutex& lifecycle_mutex(const ShardId& id) {
    return lifecycle_mutexes_[(id.tenant.bytes.back() + id.number) % lifecycle_mutexes_.size()];
  }
  // The next three functions require the tenant's lifecycle_mutex().
  Result<std::shared_ptr<Tenant>> add(const ShardId& id,
                                      Tenant::AttachMode attach_mode = Tenant::AttachMode::kOnlyIfOwner,
                                      std::optional<uint64_t> assignment = std::nullopt);
  Status release_ownership(Tenant& tenant, std::string_view successor);
  Status remove(const ShardId& id);

  std::shared_ptr<Tenant> construct(const ShardId& id, Tenant::AttachMode attach_mode,
                                    std::optional<uint64_t> assignment) const;
  Result<bool> is_in_shard_map(const ShardId& id) const;  // Returns false if the tenant is deleted.
  bool is_unloaded(const ShardId& id) const;
  std::shared_ptr<Tenant> load_unloaded(const ShardId& id) const;  // Returns null if another thread has loaded it.
  void load_and_attach(const ShardId& id) const;

  void on_progress(const broker::TimelineProgress& progress);
  void forget_broker_updates_if_unneeded(const TenantTimelineId& id);
  void replay_broker_updates(const TimelineEntry& entry) const;

  const TenantsOptions options_;
  // Serializes adding and removing one tenant. There are many, so that a failover attaches tenants concurrently. Locked
  // before mutex_.
  std::array<Mutex, 256> lifecycle_mutexes_;
  const std::unique_ptr<Secondaries> secondaries_;
  std::atomic<bool> has_discovered_;

  // Serializes loading the tenants of unloaded_. Locked after a lifecycle mutex and before mutex_. Every change of a
  // tenant begins with tenant(), so it finds the tenant loaded.
  mutable Mutex load_mutex_;
  mutable Mutex mutex_;
  mutable std::map<ShardId, std::shared_ptr<Tenant>> tenants_ GUARDED_BY(mutex_);
  mutable std::set<ShardId> being_added_ GUARDED_BY(mutex_);
  mutable std::set<ShardId> unloaded_ GUARDED_BY(mutex_), used_ GUARDED_BY(mutex_);
  BrokerUpdates broker_updates_ GUARDED_BY(mutex_);

  std::unique_ptr<broker::BrokerClient> broker_;
  std::unique_ptr<Maintenance> maintenance_;
  std::atomic<bool> rebuilds_canceled_{false};
  Mutex rebuild_mutex_;  // Serializes rebuilds.
  mutable ThreadPool attach_threads_{kConcurrentAttaches, /*max_idle_threads=*/1};
};

}  // namespace helium::pageserver
