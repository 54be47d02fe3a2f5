// Caretaker: what a pageserver does for all its tenants now and then, on two threads.
//
//   five times a second, never waiting   waiters expire, old layers freeze, receivers look around, memory keeps its budget
//   each second, may wait                tenants are found and attached, deletions end; each gc_period cutoffs rise
//
// Trouble is logged when it begins or changes. The constructor waits for the first round, three seconds at most.

#pragma once

#include <condition_variable>
#include <thread>

#include "pageserver/history_clock.h"
#include "pageserver/tenants.h"

namespace helium::pageserver {

class Caretaker {
 public:
  explicit Caretaker(Tenants& tenants);
  ~Caretaker();

 private:
  bool rest(std::chrono::milliseconds time);  // false: stopping
  void look_at_timelines();
  void look_at_tenants();
  Status look_at(Tenant& tenant, std::optional<layer::UnixSeconds> history_now);
  void note(const TenantId& tenant, const Status& status);

  Tenants& tenants_;
  // The second thread's.
  HistoryClock clock_;
  Clock::time_point last_gc_ = Clock::now();
  std::map<TenantId, ErrorCode> troubles_;

  std::mutex mutex_;
  std::condition_variable changed_;
  bool has_looked_ = false, stopping_ = false;
  std::jthread quick_, slow_;
};

}  // namespace helium::pageserver
