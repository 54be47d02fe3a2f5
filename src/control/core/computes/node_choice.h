// Chooses the node of an endpoint, and assigns it there (docs/decisions/0058). The functions block.

#pragma once

#include "common/state/endpoint.h"
#include "control/placement/plan_computes.h"
#include "control/store/cluster.h"

namespace helium::control {

// Call it before each launch, under a LaunchLock. It chooses a node for an endpoint that has never run, or that sleeps
// on a node which has failed, is draining or has been removed. Reloads the cluster and `endpoint` if it moves.
Status place_endpoint(state::Cluster& cluster, Endpoint& endpoint);

// Returns the node that a new endpoint names until its first start, or 0. It needs only the stored state.
state::NodeId node_for_new_endpoint(const state::Cluster& cluster, const Endpoint& endpoint);

// The old assignment ends first, so the endpoint never has two nodes that can commit, even if the new one never starts.
Status reassign(state::Cluster& cluster, Endpoint& endpoint, state::NodeId target, bool needs_start);

// Returns `preferred`, unless that node is full or cannot limit endpoints. It then returns the best other node, or the
// error of `preferred` if there is none. It never returns `excluded`, which may be 0.
Result<state::NodeId> avoid_full_node(const state::Cluster& cluster, const Endpoint& endpoint, state::NodeId preferred,
                                      state::NodeId excluded, placement::Urgency urgency);

// Returns kNoCapacity if the endpoint does not run on the node, and the node cannot guarantee its minimum size.
Status check_node_capacity(const state::Cluster& cluster, state::NodeId node, const Endpoint& endpoint);

}  // namespace helium::control
