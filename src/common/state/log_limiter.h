// Limits how many lines a source may write to the log per minute, so that a flood cannot push other lines out of it.
//
// Memory is bounded: when there are too many sources, new ones share one allowance. Safe from any thread.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "common/base/threads/mutex.h"

namespace helium {

class LogLimiter {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr size_t kSourcesMax = 256;

  explicit LogLimiter(uint64_t lines_per_minute) : lines_per_minute_(lines_per_minute) {}

  // Returns nullopt if the line must be dropped. Otherwise returns the number of lines dropped since the last admitted
  // one, over all sources.
  std::optional<uint64_t> admit(const std::string& source, Clock::time_point now = Clock::now()) {
    const MutexLock lock(mutex_);
    if (now - minute_start_ >= std::chrono::minutes(1)) {
      minute_start_ = now;
      lines_.clear();
    }
    uint64_t& lines = lines_[lines_.size() < kSourcesMax || lines_.contains(source) ? source : ""];
    if (++lines <= lines_per_minute_) return std::exchange(dropped_lines_, 0);
    ++dropped_lines_;
    return std::nullopt;
  }

 private:
  const uint64_t lines_per_minute_;
  Mutex mutex_;
  Clock::time_point minute_start_ GUARDED_BY(mutex_){};
  std::map<std::string, uint64_t> lines_ GUARDED_BY(mutex_);  // The lines of each source since minute_start_.
  uint64_t dropped_lines_ GUARDED_BY(mutex_) = 0;
};

}  // namespace helium
