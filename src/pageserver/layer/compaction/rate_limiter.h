// Limits all callers together to a number of bytes per second. A caller over the limit sleeps. Up to one second of
// unused allowance can be used in a burst. Safe from any thread.

#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <thread>

#include "common/base/threads/mutex.h"
#include "common/base/accounts/tenant_account.h"

namespace helium::layer {

class RateLimiter {
 public:
  using Clock = std::chrono::steady_clock;
  explicit RateLimiter(uint64_t bytes_per_second) : bytes_per_second_(bytes_per_second) {}  // must be greater than 0

  // Accounts for `bytes` and returns the time until which the caller must wait.
  Clock::time_point reserve(uint64_t bytes, Clock::time_point now) {
    const std::chrono::duration<double> cost(static_cast<double>(bytes) / static_cast<double>(bytes_per_second_));
    const MutexLock lock(mutex_);
    return next_free_at_ = std::max(next_free_at_, now - std::chrono::seconds(1)) +
                           std::chrono::duration_cast<Clock::duration>(cost);
  }

  // Accounts for `bytes`, and sleeps until they are within the limit or `canceled` is true. The threads of one tenant
  // (AccountScope) wait one after the other, so all tenants get equal shares.
  void acquire(uint64_t bytes, const std::atomic<bool>& canceled) {
    Mutex unshared;  // protects no data
    TenantAccount* const account = AccountScope::current();
    const MutexLock turn(account != nullptr ? account->rate_limit_mutex() : unshared);
    const Clock::time_point until = reserve(bytes, Clock::now());
    while (!canceled && Clock::now() < until) std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }

 private:
  const uint64_t bytes_per_second_;
  Mutex mutex_;
  Clock::time_point next_free_at_ GUARDED_BY(mutex_);
};

}  // namespace helium::layer
