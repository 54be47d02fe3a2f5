// What the parts of plan() share. Each role has a function of its own, which appends to the plan.

#pragma once

#include "control/placement/move_history.h"

namespace helium::placement {

struct Planning {
  const ClusterView& cluster;
  const MoveHistory& history;
  Millis now;
  const Policy& policy;
  Plan result{};
};

// A daemon whose node is in the cluster.
struct Site {
  const DaemonView* daemon = nullptr;
  const NodeView* node = nullptr;
  size_t load = 0;  // The number of timelines or shards that it has when all moves have finished.
  size_t secondaries = 0;

  uint64_t id() const { return daemon->id; }
  const Health& health() const { return daemon->health; }
  bool can_serve() const { return health().is_up() && !health().has_wrong_clock; }
  bool takes_work() const { return health().takes_work() && !node->is_draining && !node->is_stopping; }
};

// The daemons of one role.
class Sites {
 public:
  Sites(const ClusterView& cluster, const std::vector<DaemonView>& daemons);

  Site* find(uint64_t id);  // Returns null for a daemon that has been removed.
  bool is_up(uint64_t id);
  // Returns the first of the allowed sites with the lowest rank, or null.
  Site* best(const auto& is_allowed, const auto& rank) {
    Site* found = nullptr;
    for (Site& site : all) {
      if (is_allowed(site) && (found == nullptr || rank(site) < rank(*found))) found = &site;
    }
    return found;
  }
  // Returns true if more than half of the role's nodes look down, and have done so for less than the policy's delay.
  bool is_mass_failure(const Policy& policy) const;

  std::vector<Site> all;  // Sorted by id.
};

void plan_safekeepers(Planning& planning);
void plan_pageservers(Planning& planning);

}  // namespace helium::placement
