// Caretaker runs the periodic maintenance of all tenants on two threads.
//
// - The first thread runs five times a second and never blocks. It expires LSN waiters, freezes old in-memory layers,
//   lets WAL receivers check their sources, and enforces the memory budget.
// - The second thread runs once a second and may block. It discovers and attaches tenants and completes deletions. Once
//   per gc_period it advances the GC cutoffs.
//
// An error is logged when it first occurs or changes. The constructor waits up to three seconds for the second thread's
// first round.

#pragma once

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "pageserver/tenant/history_clock.h"
#include "pageserver/tenant/tenants.h"

namespace helium::pageserver {

class Caretaker {
 public:
  explicit Caretaker(Tenants& tenants);

 private:
  void look_at_timelines();
  void look_at_tenants();
  Status look_at(Tenant& tenant, std::optional<layer::UnixSeconds> history_now);
  void note(const TenantId& tenant, const Status& status);

  Tenants& tenants_;
  // Only the second thread (slow_) uses these fields.
  HistoryClock clock_;
  Clock::time_point last_gc_ = Clock::now();
  std::map<TenantId, ErrorCode> troubles_;

  Mutex mutex_;
  CondVar changed_;
  bool has_looked_ GUARDED_BY(mutex_) = false;
  PeriodicTask quick_, slow_;
};

}  // namespace helium::pageserver
