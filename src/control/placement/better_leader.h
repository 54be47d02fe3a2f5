// BetterLeader decides when the leader should hand over to a control node that reaches more nodes.
//
// The leader must reach a pageserver to start its endpoints. If only the leader's link to that pageserver has failed,
// the pageserver is not down and does not fail over, so only another leader helps. The class is pure.

#pragma once

#include <algorithm>
#include <map>
#include <span>

#include "control/placement/detector.h"

namespace helium::placement {

class BetterLeader {
 public:
  // A node that returns reports to one control node first, so a difference counts only after this time.
  static constexpr Millis kDelay{5000};

  // Records the opinions of another control node. `own` is the leader's detector.
  void compare(const Detector& own, uint64_t peer, std::span<const Opinion> opinions, Millis now) {
    const auto found = periods_.find(peer);
    if (!reaches_more_nodes(own, opinions))
      periods_.erase(peer);
    else if (found == periods_.end() || now - found->second.last > kDelay)
      periods_[peer] = {now, now};
    else
      found->second.last = now;
  }

  // Returns true if one peer has reached more nodes than the leader for kDelay.
  bool exists() const {
    return std::ranges::any_of(periods_,
                               [](const auto& each) { return each.second.last - each.second.first >= kDelay; });
  }

 private:
  static bool reaches_more_nodes(const Detector& own, std::span<const Opinion> opinions) {
    bool reaches_another = false;
    for (const auto& [subject, health] : opinions) {
      if (subject.kind != Subject::Kind::kNode) continue;
      if (own.health(subject).is_up() && !health.is_up()) return false;
      reaches_another |= health.is_up() && own.health(subject).is_down() && !own.agreed(subject).is_down();
    }
    return reaches_another;
  }

  struct Period {
    Millis first, last;
  };
  // For each peer, the time during which it has reached more nodes.
  std::map<uint64_t, Period> periods_;
};

}  // namespace helium::placement
