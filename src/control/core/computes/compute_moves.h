// Moves an endpoint to another node (docs/decisions/0058).
//
// The functions block, and take the lock of the endpoint's timeline. The caller must
// not hold the cluster lock.

#pragma once

#include "control/core/computes/assignments.h"
#include "control/store/cluster.h"

namespace helium::control {

// Executes a move of the planner, and starts the endpoint on its new node if it was running. It does nothing if the
// endpoint is no longer on `move.from`. Reloads the cluster.
Status perform_compute_move(state::Cluster& cluster, const placement::ComputeMove& move);
// Moves an endpoint at the operator's request, without the planner's brakes. Returns kInvalid if it cannot run there.
// It waits up to ten seconds for a target that has just joined or whose report is late.
Status move_endpoint(state::Cluster& cluster, const std::string& name, state::NodeId target);
// Lets clients in again if the process that was moving the endpoint has died.
Status end_abandoned_move(state::Cluster& cluster, const Assignment& assignment);

}  // namespace helium::control
