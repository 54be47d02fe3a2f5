// Exchange holds the latest order and report. The HTTP server and the threads that follow the source share it. Thread
// safe.

#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <optional>
#include <vector>
#include "common/base/threads/mutex.h"
#include "common/wire/source/messages.h"

namespace helium::follower {

class Exchange {
 public:
  // Replaces the order, and returns the report.
  wire::SourceReport put_order(wire::SourceOrder order) {
    const MutexLock lock(mutex_);
    order_ = std::move(order);
    report_.is_shut_down = std::chrono::steady_clock::now() < shut_down_until_;
    return report_;
  }

  // Is empty only before the first order, and the follower begins after that.
  std::optional<wire::SourceOrder> order() const {
    const MutexLock lock(mutex_);
    return order_;
  }

  // `change` must not block.
  void update(const std::function<void(wire::SourceReport&)>& change) {
    const MutexLock lock(mutex_);
    change(report_);
  }

  // Reports the source as shut down until `time`, so that the report expires while the follower is busy.
  void set_shut_down_until(std::chrono::steady_clock::time_point time) {
    const MutexLock lock(mutex_);
    shut_down_until_ = time;
  }

  // The thread that follows calls this at least every two minutes, also while it waits or copies. Otherwise the process
  // counts as hung.
  void note_progress() { ++progress_; }
  uint64_t progress() const { return progress_; }

 private:
  mutable Mutex mutex_;
  std::optional<wire::SourceOrder> order_ GUARDED_BY(mutex_);
  wire::SourceReport report_ GUARDED_BY(mutex_);
  std::chrono::steady_clock::time_point shut_down_until_ GUARDED_BY(mutex_);
  std::atomic<uint64_t> progress_{0};
};

}  // namespace helium::follower
