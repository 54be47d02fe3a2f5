// LsnWaiters: who waits until a timeline has WAL up to some LSN.
//
// A callback runs exactly once: at once when the LSN is there already, from advance() when it comes, from expire()
// with kTimeout when its deadline passes, or from close() with kCanceled. It runs without a lock held and must be
// quick: hand real work to somebody else.
// Threads: safe from any.

#pragma once

#include <chrono>
#include <condition_variable>
#include <functional>
#include <map>
#include <mutex>
#include <string>

#include "base/lsn.h"
#include "base/result.h"

namespace helium::pageserver {

using Clock = std::chrono::steady_clock;

class LsnWaiters {
 public:
  using Callback = std::function<void(Status)>;

  explicit LsnWaiters(Lsn reached) : reached_(reached) {}

  void add(Lsn lsn, Clock::time_point deadline, Callback callback);
  void advance(Lsn reached);
  // `why` goes into the message of the timeout: what keeps the WAL from coming.
  void expire(Clock::time_point now, const std::string& why);
  void close();
  // The highest LSN that somebody waits for; invalid when nobody does.
  Lsn wanted() const;
  // Somebody needs the newest WAL, and will ask again whether it is there.
  void hurry();
  // For who fetches WAL: true as soon as somebody waits or has hurried, false at the deadline and when closed.
  bool wait_for_demand(Clock::time_point deadline);

 private:
  struct Waiter {
    Clock::time_point deadline;
    Callback callback;
  };
  mutable std::mutex mutex_;
  Lsn reached_;
  bool closed_ = false;
  bool is_hurried_ = false;
  std::condition_variable demand_;
  std::multimap<Lsn, Waiter> waiters_;
};

}  // namespace helium::pageserver
