// Builds the orders of nodes from the state. The functions block, and return the errors of the state and the keyring.

#pragma once

#include "control/node/node_messages.h"
#include "control/state/cluster.h"

namespace helium::nodes {

// Returns kNotFound if the cluster has no such node. It refreshes `cluster`.
Result<node::NodeOrders> orders_for(state::Cluster& cluster, state::NodeId id);

// Makes all nodes report, and so fetch their orders, without waiting for their next interval. Call it after a change of
// the configuration or the keys. It waits for about a second at most, and ignores nodes that do not respond.
void notify_nodes(const state::ClusterConfig& config);

}  // namespace helium::nodes
