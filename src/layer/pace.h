// Pace: so many bytes a second for all who share it; who is ahead sleeps. A second that was not used can be made up for.
// Safe from any thread.

#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <mutex>
#include <thread>

namespace helium::layer {

class Pace {
 public:
  using Clock = std::chrono::steady_clock;
  explicit Pace(uint64_t bytes_per_second) : bytes_per_second_(bytes_per_second) {}  // above 0

  // When these bytes are paid for.
  Clock::time_point book(uint64_t bytes, Clock::time_point now) {
    const std::chrono::duration<double> cost(static_cast<double>(bytes) / static_cast<double>(bytes_per_second_));
    const std::lock_guard lock(mutex_);
    return paid_at_ = std::max(paid_at_, now - std::chrono::seconds(1)) + std::chrono::duration_cast<Clock::duration>(cost);
  }

  void spend(uint64_t bytes, const std::atomic<bool>& canceled) {
    const Clock::time_point until = book(bytes, Clock::now());
    while (!canceled && Clock::now() < until) std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }

 private:
  const uint64_t bytes_per_second_;
  std::mutex mutex_;
  Clock::time_point paid_at_;
};

}  // namespace helium::layer
