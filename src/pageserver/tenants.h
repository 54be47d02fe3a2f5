// Tenants: which tenants a pageserver has: those under <datadir>/tenants, and those whose newest claim in the object store
// names it. They come and go here, and get the broker's news; what is done for them now and then is caretaker.h's.
//
// A tenant that is broken concerns no other, and nothing of it is removed: a start removes only what a creation or a
// removal did not finish, which has another name (layer/unfinished_folder.h).
// Errors: kExists, kNotFound, kInvalid, those of Tenant. Threads: safe from any.

#pragma once

#include "broker/client.h"
#include "pageserver/tenant.h"

namespace helium::pageserver {

class Caretaker;

class Tenants {
 public:
  // Loads from the local disk, and waits a moment for the object store; what takes longer goes on behind.
  static Result<std::unique_ptr<Tenants>> open(TenantsOptions options);
  ~Tenants();  // stops
  const TenantsOptions& options() const { return options_; }

  Status create_tenant(const TenantId& id);
  // From the object store, whoever has it: that one publishes and deletes nothing any more.
  Status attach_tenant(const TenantId& id);
  // It stays in the object store, and leaves this disk.
  Status detach_tenant(const TenantId& id);
  // One that somebody else has now leaves this disk; the object store is only read. May be repeated. Errors: kExists: it is ours.
  Status forget_tenant(const TenantId& id);
  // Everything of it, its WAL in the object store too. May be repeated.
  Status delete_tenant(const TenantId& id);
  // Adds those that the object store says are ours. Until it has succeeded, a tenant that is not known is kUnavailable.
  Status discover();

  Result<std::shared_ptr<Tenant>> tenant(const TenantId& id) const;
  std::vector<std::shared_ptr<Tenant>> tenants() const;
  std::vector<TimelineEntry> all_timelines() const;

  // As Tenant has them.
  Result<std::shared_ptr<Timeline>> create_timeline(const TenantId& id, const NewTimeline& request);
  Result<std::shared_ptr<Timeline>> find(const TenantTimelineId& id) const;
  Result<TimelineEntry> find_entry(const TenantTimelineId& id) const;
  Result<std::vector<TimelineEntry>> list_timelines(const TenantId& id) const;
  void hint_source(const TenantTimelineId& id, const HostPort& safekeeper, Lsn upto) const;
  // One at a time (kExists): it may take hours, and who asked holds one of the API's few threads, also when he has gone.
  Result<std::vector<TimelineId>> rebuild(const TenantTimelineId& id, const std::vector<HostPort>& safekeepers);
  // Those that still read WAL end with kCanceled, and so do later ones: the pageserver is about to stop.
  void cancel_rebuilds() { rebuilds_canceled_ = true; }

  // Freezes and flushes everything (bounded by what the disk allows), then ends all threads.
  void stop();

 private:
  explicit Tenants(TenantsOptions options);
  Status load();
  // These with lifecycle_mutex_.
  Result<std::shared_ptr<Tenant>> add(const TenantId& id, Tenant::Take take = Tenant::Take::kIfOurs);
  Status give_up(Tenant& tenant, std::string_view successor);
  Status remove(const TenantId& id);
  Result<layer::Claim> claim_of(const TenantId& id) const;

  void on_progress(const broker::TimelineProgress& progress);
  void tell_news(const TimelineEntry& entry) const;

  const TenantsOptions options_;
  std::mutex lifecycle_mutex_;  // one tenant comes or goes at a time; before mutex_
  std::atomic<bool> has_discovered_;

  mutable std::mutex mutex_;
  std::map<TenantId, std::shared_ptr<Tenant>> tenants_;
  struct News {
    HostPort safekeeper;
    Lsn commit_lsn, remote_consistent_lsn;
  };
  // What the broker said last, for timelines that come later.
  std::map<std::pair<TenantTimelineId, uint64_t>, News> news_;

  std::unique_ptr<broker::BrokerClient> broker_;
  std::unique_ptr<Caretaker> caretaker_;
  std::atomic<bool> rebuilds_canceled_{false};
  std::mutex rebuild_mutex_;  // held by the rebuild that is at work
};

}  // namespace helium::pageserver
