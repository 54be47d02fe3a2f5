// NewsPace decides which changed timelines are published to the broker in each round. It does no I/O.
//
// A change is normally published at once. A timeline that changes in every round has a compute writing to it. Its
// pageserver is streaming and its members get updates from the compute, so neither waits for the broker. Its updates
// are therefore held back until it is unchanged for one round. Meanwhile it is still published once per second, like
// every open timeline.

#pragma once

#include <map>
#include <set>

#include "common/base/ids.h"

namespace helium::safekeeper {

class NewsPace {
 public:
  // Number of consecutive rounds in which a changing timeline is published at once. That is enough to cover a compute
  // start or a membership change.
  static constexpr uint64_t kRoundsTold = 4;

  // Takes the timelines that changed since the last round, and returns those to publish now.
  std::set<TenantTimelineId> round(const std::set<TenantTimelineId>& changed) {
    std::set<TenantTimelineId> due;
    std::erase_if(rounds_in_a_row_, [&](const auto& each) {
      if (changed.contains(each.first)) return false;
      if (each.second > kRoundsTold) due.insert(each.first);
      return true;
    });
    for (const TenantTimelineId& id : changed) {
      if (++rounds_in_a_row_[id] <= kRoundsTold) due.insert(id);
    }
    return due;
  }

  // If this returns false, another round is due even if nothing changes.
  bool is_idle() const { return rounds_in_a_row_.empty(); }

 private:
  std::map<TenantTimelineId, uint64_t> rounds_in_a_row_;
};

}  // namespace helium::safekeeper
