// AttemptLimiter limits the failed attempts of each source, such as an address or an account, within 15 minutes.
//
// An attempt counts from its start, so concurrent attempts cannot exceed the limit. Memory is bounded: when there are
// too many sources, the one with the fewest attempts is forgotten. Thread safe.
#pragma once

#include <algorithm>
#include <chrono>
#include <map>
#include <string>

#include "common/base/threads/mutex.h"

namespace helium::people {

class AttemptLimiter {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::minutes kWindow{15};
  static constexpr size_t kSourcesMax = 10'000;

  explicit AttemptLimiter(int limit) : limit_(limit) {}

  // Counts an attempt. Returns false, and counts nothing, if the source has reached the limit.
  bool begin(const std::string& source, Clock::time_point now = Clock::now()) {
    const MutexLock lock(mutex_);
    if (sources_.size() >= kSourcesMax && !sources_.contains(source)) {
      sources_.erase(std::ranges::min_element(
          sources_, {}, [&](const auto& each) { return now < each.second.ends_at ? each.second.count : 0; }));
    }
    Window& window = sources_[source];
    if (now >= window.ends_at) window = {now + kWindow, 0};
    if (window.count >= limit_) return false;
    ++window.count;
    return true;
  }
  // Takes back the count of one attempt that succeeded. Earlier failures stay.
  void succeed(const std::string& source) {
    const MutexLock lock(mutex_);
    if (const auto found = sources_.find(source); found != sources_.end() && --found->second.count <= 0)
      sources_.erase(found);
  }

 private:
  struct Window {
    Clock::time_point ends_at = Clock::time_point::min();
    int count = 0;
  };
  const int limit_;
  Mutex mutex_;
  std::map<std::string, Window> sources_ GUARDED_BY(mutex_);
};

}  // namespace helium::people
