// PublishThrottle decides which changed timelines are published to the broker in each round. It does no I/O.
//
// A change is normally published at once. But if a timeline changes in every round, a compute is writing to it. The
// pageserver is then already streaming its WAL, and the safekeepers get updates from the compute, so nobody is waiting
// for the broker. The changes of such a timeline are therefore held back until it stays unchanged for one round.
// Meanwhile it is still published once per second, like every timeline that is in use.

#pragma once

#include <map>
#include <set>

#include "common/base/ids.h"

namespace helium::safekeeper {

class PublishThrottle {
 public:
  // Number of consecutive rounds in which a changing timeline is published at once. That is enough to cover a compute
  // start or a membership change.
  static constexpr uint64_t kUnthrottledRounds = 4;

  // Takes the timelines that changed since the last round, and returns those to publish now.
  std::set<TenantTimelineId> next_round(const std::set<TenantTimelineId>& changed) {
    std::set<TenantTimelineId> due;
    std::erase_if(consecutive_changes_, [&](const auto& entry) {
      if (changed.contains(entry.first)) return false;
      if (entry.second > kUnthrottledRounds) due.insert(entry.first);
      return true;
    });
    for (const TenantTimelineId& id : changed) {
      if (++consecutive_changes_[id] <= kUnthrottledRounds) due.insert(id);
    }
    return due;
  }

  // Returns false if a timeline changed in the last round. The caller must then run another round even if nothing
  // changes, so that a held-back update gets published.
  bool is_idle() const { return consecutive_changes_.empty(); }

 private:
  std::map<TenantTimelineId, uint64_t> consecutive_changes_;
};

}  // namespace helium::safekeeper
