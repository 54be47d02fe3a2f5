#include "control/placement/plan.h"

#include <algorithm>

#include "control/placement/planning.h"

namespace helium::placement {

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
