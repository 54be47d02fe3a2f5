// plan() decides where timelines and tenants belong, and returns the next moves (docs/concepts/placement.md).
//
// It is a pure function. The caller executes the moves, and calls it again with the new state. It returns no moves once
// the rules hold as far as the nodes allow.

#pragma once

#include "control/placement/cluster_view.h"
#include "control/placement/move_history.h"

namespace helium::placement {

Plan plan(const ClusterView& cluster, const MoveHistory& history, Millis now, const Policy& policy);

// Returns true if all nodes and daemons are healthy, and the same in both views. It ignores tenants and timelines.
//
// A plan for `earlier` that has no moves is then also the plan for `later`, provided that the policy, the tenants and
// the timelines are unchanged, and that the history delayed no move.
bool has_stayed_healthy(const ClusterView& earlier, const ClusterView& later);

}  // namespace helium::placement
