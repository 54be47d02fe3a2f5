#include "pageserver/read/lsn_waiters.h"

#include <utility>
#include <vector>

#include "common/base/threads/mutex.h"

namespace helium::pageserver {

void LsnWaiters::add(Lsn lsn, Clock::time_point deadline, Callback callback) {
  bool closed = false;
  {
    MutexLock lock(mutex_);
    closed = closed_;
    if (!closed && lsn > reached_) {
      waiters_.emplace(lsn, Waiter{deadline, std::move(callback)});
      return demand_.notify_one();
    }
  }
  callback(closed ? Status(fail(ErrorCode::kCanceled, "the timeline is being closed")) : Status());
}

void LsnWaiters::advance(Lsn reached) {
  std::vector<Callback> ready;
  {
    MutexLock lock(mutex_);
    if (reached <= reached_) return;
    reached_ = reached;
    const auto end = waiters_.upper_bound(reached);
    for (auto it = waiters_.begin(); it != end; ++it) ready.push_back(std::move(it->second.callback));
    waiters_.erase(waiters_.begin(), end);
  }
  for (Callback& callback : ready) callback({});
}

void LsnWaiters::expire(Clock::time_point now, const std::string& reason) {
  std::vector<std::pair<Lsn, Callback>> expired;
  Lsn reached;
  {
    MutexLock lock(mutex_);
    reached = reached_;
    for (auto it = waiters_.begin(); it != waiters_.end();) {
      if (it->second.deadline > now) {
        ++it;
        continue;
      }
      expired.emplace_back(it->first, std::move(it->second.callback));
      it = waiters_.erase(it);
    }
  }
  for (auto& [lsn, callback] : expired)
    callback(fail(ErrorCode::kTimeout, "timed out waiting for WAL up to " + to_string(lsn) +
                                           ": the ingested WAL ends at " + to_string(reached) +
                                           (reason.empty() ? "" : " (" + reason + ")")));
}

Lsn LsnWaiters::max_awaited_lsn() const {
  MutexLock lock(mutex_);
  return waiters_.empty() ? Lsn() : waiters_.rbegin()->first;
}

void LsnWaiters::signal_demand() {
  MutexLock lock(mutex_);
  has_demand_ = true;
  demand_.notify_one();
}

bool LsnWaiters::wait_for_demand(Clock::time_point deadline) {
  MutexLock lock(mutex_);
  demand_.wait_until(lock, deadline, [&]() REQUIRES(mutex_) { return closed_ || has_demand_ || !waiters_.empty(); });
  return std::exchange(has_demand_, false) || !waiters_.empty();
}

void LsnWaiters::close() {
  std::multimap<Lsn, Waiter> waiters;
  {
    MutexLock lock(mutex_);
    closed_ = true;
    demand_.notify_one();
    waiters.swap(waiters_);
  }
  for (auto& [lsn, waiter] : waiters) waiter.callback(fail(ErrorCode::kCanceled, "the timeline is being closed"));
}

}  // namespace helium::pageserver
