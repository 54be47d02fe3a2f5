// NewsPace: which of the timelines that changed are told to the broker in this round. Pure.
//
// A change is told at once. A timeline that changes round after round has a compute that writes: its pageserver streams and its
// members hear from the compute, so nobody waits for its news. They are held back until it is quiet for a round; meanwhile it is
// told once a second, as all open timelines are.

#pragma once

#include <map>
#include <set>

#include "base/ids.h"

namespace helium::safekeeper {

class NewsPace {
 public:
  static constexpr uint64_t kRoundsTold = 4;  // a start, or a change of members, is over by then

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

  // False: the next round is due even if nothing changes.
  bool is_idle() const { return rounds_in_a_row_.empty(); }

 private:
  std::map<TenantTimelineId, uint64_t> rounds_in_a_row_;
};

}  // namespace helium::safekeeper
