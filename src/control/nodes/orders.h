// Builds the orders of nodes from the state. The functions block, and return the errors of the state and the keyring.

#pragma once

#include "control/store/cluster.h"
#include "node/daemons/node_messages.h"

namespace helium::nodes {

// Returns kNotFound if the cluster has no such node. It refreshes `cluster`.
Result<node::NodeOrders> orders_for(state::Cluster& cluster, state::NodeId id);

// Makes all nodes report, and so fetch their orders, without waiting for their next interval. Call it after a change of
// the configuration or the keys. It waits for about a second at most, and ignores nodes that do not respond.
void notify_nodes(const state::ClusterConfig& config);
// Notifies the nodes, and waits until each has applied its current orders. It is for commands, and gets the reports
// from helium_control. Returns kTimeout, with the names of the nodes that have not.
Status wait_for_nodes(state::Cluster& cluster, Timeout timeout);

// Returns the names of the nodes whose report in `reports` is not about their current orders. A node with the control
// role needs no orders. It refreshes `cluster`.
Result<std::vector<std::string>> find_outdated_nodes(state::Cluster& cluster,
                                                     const std::map<state::NodeId, node::NodeReport>& reports);

}  // namespace helium::nodes
