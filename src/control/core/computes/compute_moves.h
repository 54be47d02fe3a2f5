// Chooses the node of an endpoint, moves it to another one, and ends assignments (docs/decisions/0058).
//
// The functions block, and take the lock of the endpoint's timeline. The caller must
// not hold the cluster lock.

#pragma once

#include "control/core/computes/assignments.h"

namespace helium::control {

// Makes sure that the endpoint's node neither runs nor wakes it any more. If the node does not confirm that, a primary
// is fenced. Returns the errors of fence_timeline().
Status end_assignment(const state::Cluster& cluster, const Endpoint& endpoint, bool removes_files = false);

// Like end_assignment() for a stopped endpoint, but if the node confirms, the assignment and the saved roles stay.
Status forbid_wakes_by_node(const state::Cluster& cluster, const Endpoint& endpoint);

// Ends the assignment if it is for another timeline than the endpoint's. A recovery or a restore of the cluster leaves
// such a compute behind, if it could not reach the node. The cluster must be up to date.
Status end_assignment_of_old_timeline(const state::Cluster& cluster, const std::string& name);

// Call it before each launch, under a LaunchLock. It chooses a node for an endpoint that has never run, or that sleeps
// on a node which has failed, is draining or has been removed. Reloads the cluster and `endpoint` if it moves.
Status place_endpoint(state::Cluster& cluster, Endpoint& endpoint);

// Returns the node that a new endpoint names until its first start, or 0. It needs only the stored state.
state::NodeId node_for_new_endpoint(const state::Cluster& cluster, const Endpoint& endpoint);

// Asks the endpoint's node under the lock of launches. If no agent runs, it imports the settings of ALTER SYSTEM, and
// records in the assignment that the endpoint needs no failover. Returns kTimeout at once if that lock is in use.
Status record_stop(const state::Cluster& cluster, const Endpoint& endpoint);
// Implements stop_computes() for endpoints on other nodes. If a node does not respond, it ends the assignment instead.
Status stop_remote_computes(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints, node::StopMode mode,
                            Timeout timeout);

// Executes a move of the planner, and starts the endpoint on its new node if it was running. It does nothing if the
// endpoint is no longer on `move.from`. Reloads the cluster.
Status perform_compute_move(state::Cluster& cluster, const placement::ComputeMove& move);
// Moves an endpoint at the operator's request, without the planner's brakes. Returns kInvalid if it cannot run there.
Status move_endpoint(state::Cluster& cluster, const std::string& name, state::NodeId target);
// Lets clients in again if the process that was moving the endpoint has died.
Status end_abandoned_move(state::Cluster& cluster, const Assignment& assignment);

}  // namespace helium::control
