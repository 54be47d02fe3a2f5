// AgentExits measures for how long the agent of an endpoint has kept exiting while it starts on a node.
//
// Such an endpoint has no agent that could report its waiting logins, so Stalls gets this time instead. The class is
// pure and not thread safe.

#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <utility>

#include "control/placement/policy.h"

namespace helium::placement {

class AgentExits {
 public:
  using Key = std::pair<uint64_t, std::string>;  // A node and the name of an endpoint.

  // A series of exits ends after this long without one. A start can take many seconds to fail on a busy machine.
  static constexpr Millis kGapMax{60'000};
  // It ends sooner after a successful start, but not at once, because some starts succeed in a crash loop too.
  static constexpr Millis kGapAfterStartMax{5000};
  // A series counts only for this long after each exit, because the cause may be gone although no client tries again.
  static constexpr Millis kRecent{5000};
  // Only this much of the time between an exit and the next start counts, because no client may have waited in it.
  static constexpr Millis kPauseMax{5000};

  // `began` is the time at which the failed start has begun.
  void record_exit(const Key& key, Millis began, Millis now) {
    forget_ended(now);
    Series& series = series_.try_emplace(key, Series{.last = now}).first->second;
    series.wait += std::min(now - series.last, now - began + kPauseMax);
    series.last = now;
    series.end = now + kGapMax;
  }

  // Call it after each successful start, on any node.
  void record_start(const std::string& name, Millis now) {
    for (auto& [key, series] : series_)
      if (key.second == name) series.end = std::min(series.end, now + kGapAfterStartMax);
  }

  // Returns the time that counts since the first exit of each series, or zero if its last exit is not recent.
  std::map<Key, Millis> login_waits(Millis now) {
    forget_ended(now);
    std::map<Key, Millis> waits;
    for (const auto& [key, series] : series_) waits[key] = now - series.last <= kRecent ? series.wait : Millis();
    return waits;
  }

 private:
  struct Series {
    Millis wait{}, last{}, end{};
  };

  void forget_ended(Millis now) {
    std::erase_if(series_, [now](const auto& each) { return each.second.end < now; });
  }

  std::map<Key, Series> series_;
};

}  // namespace helium::placement
