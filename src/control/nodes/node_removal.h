// Removes a node from a running cluster.

#pragma once

#include "control/nodes/node_rules.h"
#include "control/store/cluster.h"

namespace helium::nodes {

// Asks the safekeepers which timelines they have. It blocks for some seconds if one does not respond.
HasCopy find_intact_copies(const state::ClusterConfig& config);

// Commits remove_node(), and revokes the node's key. A control node's etcd member is removed too. It blocks, must run
// on the leader's machine, and can be repeated after an error. Errors: those of remove_node(), of etcd and of a commit.
Status remove_node_from_cluster(state::Cluster& cluster, state::NodeId id, const HasCopy& has_copy);

}  // namespace helium::nodes
