// Keeps the next primary of a branch from starting while a replaced one may still respond to reads
// (docs/decisions/0088).
//
// A fence ends a primary's commits, but not its reads. Those end when its node has the route that names another node,
// or has lost its lease. The caller holds the lock of the endpoint's timeline. Errors: those of the state.

#pragma once

#include <functional>
#include <map>
#include "control/store/cluster.h"
#include "common/state/endpoint.h"

namespace helium::control {

// The nodes that have not confirmed the end of a primary of the branch, and whether that primary had a TCP port.
using ReplacedPrimaries = std::map<state::NodeId, bool>;
Result<ReplacedPrimaries> load_replaced_primaries(const state::Cluster& cluster, const state::Endpoint& endpoint);
Status record_replaced_primary(const state::Cluster& cluster, const state::Endpoint& endpoint, state::NodeId node);

// Waits until no client reaches those primaries, and returns the writes that forget them. The routes must no longer
// name their nodes. Returns kUnavailable after some seconds.
Result<std::vector<state::Document>> wait_for_replaced_primaries(const state::Cluster& cluster,
                                                                 const state::Endpoint& successor);

// The leader sets it to RouteFeed::wait_for_node().
inline std::function<bool(state::NodeId, Timeout)> wait_for_routes_at;

}  // namespace helium::control
