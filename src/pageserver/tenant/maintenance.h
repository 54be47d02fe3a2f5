// Maintenance runs the periodic background work of all tenants on two threads.
//
// - The first thread runs five times a second and never blocks. It expires LSN waiters, freezes old in-memory layers,
//   lets WAL receivers check their sources, and enforces the memory budget. It visits only the timelines in the
//   MaintenanceSet.
// - The second thread runs once a second and may block. It discovers and attaches tenants and completes deletions. Once
//   per gc_period it advances the GC cutoffs, and once a minute it uploads the heat maps. It visits the tenants that
//   were recently used or have failed, and a fixed number of the others in rotation. Advancing a cutoff can take long,
//   so those visits run in a thread pool, and a tenant is skipped until its visit has ended.
//
// An error is logged when it first occurs or changes. The constructor waits up to three seconds for the second thread's
// first round, unless the tenants are loaded lazily.

#pragma once

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "pageserver/tenant/history_clock.h"
#include "pageserver/tenant/tenants.h"
#include "common/base/threads/thread_pool.h"

namespace helium::pageserver {

// Runs the first thread's work for one loaded timeline, and requests another visit unless the timeline is idle.
void maintain_timeline(const TimelineEntry& entry, Clock::time_point now);

struct LayerMemory {
  TenantId tenant;
  uint64_t bytes = 0;  // In the open and frozen layers of one timeline.
};
// Returns the indexes of the timelines that must flush to meet the budget: the largest ones of the tenants above their
// share.
std::vector<size_t> timelines_to_flush(const std::vector<LayerMemory>& timelines, uint64_t budget_bytes);

class Maintenance {
 public:
  explicit Maintenance(Tenants& tenants);

 private:
  void maintain_timelines();
  void maintain_tenants();
  Status discover_and_attach();
  std::set<ShardId> tenants_to_visit(Clock::time_point now, bool is_gc_round);
  Status maintain_tenant(Tenant& tenant, std::optional<layer::UnixSeconds> history_now);
  void visit(const std::shared_ptr<Tenant>& tenant, std::optional<layer::UnixSeconds> history_now);
  void start_shard_work(const std::shared_ptr<Tenant>& tenant);
  void log_if_changed(const ShardId& tenant, const Status& status);

  Tenants& tenants_;
  MeasuredResource layer_memory_{Resource::kLayerMemoryBytes};  // Only the first thread uses it.
  // Only the second thread (tenant_task_) uses these fields.
  HistoryClock clock_;
  Clock::time_point last_gc_ = Clock::now();
  std::map<ShardId, ErrorCode> errors_;
  std::map<ShardId, Clock::time_point> used_at_;  // Has only the recently used tenants.
  bool has_begun_ = false;
  ShardId rotation_, gc_rotation_;

  Mutex mutex_;
  CondVar changed_;
  bool first_round_done_ GUARDED_BY(mutex_) = false;
  // The visits that were given to gc_threads_, with the result of each that has ended.
  std::map<ShardId, std::optional<Status>> gc_visits_ GUARDED_BY(mutex_);
  std::set<ShardId> shard_visits_ GUARDED_BY(mutex_);  // Those that were given to shard_threads_.
  ThreadPool shard_threads_{64, /*max_idle_threads=*/1};
  ThreadPool gc_threads_{4, /*max_idle_threads=*/0};
  PeriodicTask timeline_task_, tenant_task_;
};

}  // namespace helium::pageserver
