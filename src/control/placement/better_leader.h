// BetterLeader decides when the leader should hand over, because it does not reach enough nodes.
//
// The leader must reach a pageserver to start its endpoints. If only the leader's link to that pageserver has failed,
// the pageserver is not down and does not fail over, so only another leader helps. The same holds if the leader lacks
// the opinions of most control nodes, because it then cannot declare any node down. The class is pure.

#pragma once

#include <algorithm>
#include <map>
#include <optional>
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

  // Records whether the leader has the opinions of most control nodes. Call it several times a second, and only on the
  // leader. `has_successor` says that most control nodes report that they work, and that one of the others could lead.
  //
  // Without a known successor, the others may be down or only out of reach. A leader then hands over only if it has had
  // most opinions before. If it wins the next election, it therefore stays the leader.
  void check_opinions(const Detector& own, bool has_successor, Millis now) {
    has_had_most_opinions_ |= own.has_most_opinions();
    if (!own.has_most_opinions() && (has_successor || has_had_most_opinions_))
      without_opinions_ = {without_opinions_ ? without_opinions_->first : now, now};
    else
      without_opinions_.reset();
  }

  // Returns true if, for kDelay, one peer has reached more nodes than the leader, or the leader has lacked opinions.
  bool exists() const {
    const auto is_long = [](const Period& period) { return period.last - period.first >= kDelay; };
    return (without_opinions_ && is_long(*without_opinions_)) ||
           std::ranges::any_of(periods_, [&](const auto& each) { return is_long(each.second); });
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
  // The time during which the leader has lacked the opinions of most control nodes, if a handover may help.
  std::optional<Period> without_opinions_;
  bool has_had_most_opinions_ = false;
};

}  // namespace helium::placement
