// LsnWaiters holds callbacks that wait until a timeline has ingested WAL up to an LSN.
//
// Each callback runs exactly once. add() runs it if the LSN is already reached, and advance() runs it when the LSN is
// reached. expire() passes it kTimeout after its deadline, and close() passes it kCanceled. Callbacks run without a
// lock held. They must be quick, and hand any real work to another thread. Thread safe.

#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <string>

#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/base/threads/mutex.h"

namespace helium::pageserver {

using Clock = std::chrono::steady_clock;

class LsnWaiters {
 public:
  using Callback = std::function<void(Status)>;

  explicit LsnWaiters(Lsn reached) : reached_(reached) {}

  void add(Lsn lsn, Clock::time_point deadline, Callback callback);
  void advance(Lsn reached);
  // Fails the waiters whose deadline has passed. `reason` explains why no WAL arrives, and is added to the timeout
  // message.
  void expire(Clock::time_point now, const std::string& reason);
  void close();
  // Returns the highest awaited LSN, or an invalid LSN if there are no waiters.
  Lsn max_awaited_lsn() const;
  // Wakes wait_for_demand() without adding a waiter, so that the WAL receiver asks the safekeeper for the newest WAL at
  // once. The caller must poll to see that WAL arrive.
  void signal_demand();
  // Blocks the WAL receiver until there is a waiter or signal_demand() was called, and then returns true. Returns false
  // at the deadline or after close().
  bool wait_for_demand(Clock::time_point deadline);

 private:
  struct Waiter {
    Clock::time_point deadline;
    Callback callback;
  };
  mutable Mutex mutex_;
  Lsn reached_ GUARDED_BY(mutex_);
  bool closed_ GUARDED_BY(mutex_) = false;
  bool has_demand_ GUARDED_BY(mutex_) = false;
  CondVar demand_;
  std::multimap<Lsn, Waiter> waiters_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
