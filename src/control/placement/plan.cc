#include "control/placement/plan.h"

#include <algorithm>

#include "control/placement/planning.h"

namespace helium::placement {

namespace {

// Returns true if the safekeeper has lost a copy, and no other member of its timelines has a fault. The change of
// members needs the others, and with two lost copies only the operator can decide what may be lost.
bool is_only_one_with_loss(const ClusterView& cluster, uint64_t id) {
  using enum MemberView::Copy;
  const auto is_intact_or_own = [id](const MemberView& each) { return each.id == id || each.copy == kPresent; };
  bool has_loss = false;
  for (const TimelineView& timeline : cluster.timelines) {
    const std::vector<MemberView>& members = timeline.members;
    const auto own = std::ranges::find(members, id, &MemberView::id);
    const bool has_wal = 2 * std::ranges::count(members, kNotCreated, &MemberView::copy) < std::ssize(members);
    if (own == members.end() || timeline.is_being_created || !has_wal) continue;
    if (members.size() < kMembersPerTimeline || !std::ranges::all_of(members, is_intact_or_own)) return false;
    has_loss |= own->copy == kLost;
  }
  return has_loss;
}

// Replaces such a safekeeper with a spare one that no timeline uses, or else with a new one.
std::vector<Move> plan_replacement(const Planning& planning) {
  const ClusterView& cluster = planning.cluster;
  if (cluster.replacement || !planning.policy.replaces_safekeepers) return {};
  const auto lost = std::ranges::find_if(cluster.safekeepers, [&](const DaemonView& each) {
    return !each.is_spare && planning.history.replacements.is_due(each.id, planning.now) &&
           is_only_one_with_loss(cluster, each.id);
  });
  if (lost == cluster.safekeepers.end()) return {};
  const auto spare = std::ranges::find_if(cluster.safekeepers, [&](const DaemonView& each) {
    return each.is_spare &&
           std::ranges::none_of(cluster.timelines, [&](const auto& t) { return t.has_member(each.id); });
  });
  const uint64_t to = spare != cluster.safekeepers.end() ? spare->id : cluster.next_safekeeper_id;
  return {{.kind = Move::Kind::kReplaceSafekeeper, .reason = Move::Reason::kLost, .from = lost->id, .to = to}};
}

}  // namespace

bool has_stayed_healthy(const ClusterView& earlier, const ClusterView& later) {
  const auto is_same = [](auto one, const auto& other) {
    one.health.silence = other.health.silence;
    return one == other && one.health.takes_work();
  };
  return std::ranges::equal(earlier.nodes, later.nodes, is_same) &&
         std::ranges::equal(earlier.safekeepers, later.safekeepers, is_same) &&
         std::ranges::equal(earlier.pageservers, later.pageservers, is_same);
}

Plan plan(const ClusterView& cluster, const MoveHistory& history, Millis now, const Policy& policy) {
  Planning planning{cluster, history, now, policy};
  if (policy.is_manual) return {plan_replacement(planning), {}};
  std::vector<Violation>& violations = planning.result.violations;
  if (policy.is_paused) violations.push_back({Violation::Rule::kPaused});
  for (const NodeView& node : cluster.nodes) {
    if (node.health.is_down())
      violations.push_back({Violation::Rule::kNodeDown, node.id});
    else if (node.health.has_wrong_clock)
      violations.push_back({Violation::Rule::kWrongClock, node.id});
  }
  plan_pageservers(planning);
  plan_safekeepers(planning);
  return std::move(planning.result);
}

}  // namespace helium::placement
