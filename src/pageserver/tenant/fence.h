// Fence tracks the latest term of a timeline. A term numbers one election of a primary by the safekeepers. A compute
// with a lower term is superseded, and its requests are refused.
//
// The latest term is the highest one that appeared in a term history or that a connected primary sent in its handshake.
// Thread safe.

#pragma once

#include <algorithm>
#include <atomic>
#include <set>

#include "common/base/threads/mutex.h"

namespace helium::pageserver {

class Fence {
 public:
  uint64_t latest_term() const { return latest_term_.load(std::memory_order_acquire); }

  // Records a term that appeared in a term history.
  void observe_history_term(uint64_t term) {
    update([&]() REQUIRES(mutex_) { history_term_ = std::max(history_term_, term); });
  }
  // Registers a primary's term until remove_primary() is called. Call it once per connection.
  void add_primary(uint64_t term) {
    update([&]() REQUIRES(mutex_) { primaries_.insert(term); });
  }
  void remove_primary(uint64_t term) {
    update([&]() REQUIRES(mutex_) { primaries_.extract(term); });
  }
  bool has_primary() const {
    const MutexLock lock(mutex_);
    return !primaries_.empty();
  }

 private:
  void update(const auto& work) {
    const MutexLock lock(mutex_);
    work();
    latest_term_.store(std::max(history_term_, primaries_.empty() ? 0 : *primaries_.rbegin()),
                       std::memory_order_release);
  }

  std::atomic<uint64_t> latest_term_{0};
  mutable Mutex mutex_;
  uint64_t history_term_ GUARDED_BY(mutex_) = 0;
  std::multiset<uint64_t> primaries_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
