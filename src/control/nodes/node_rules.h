// The rules for adding nodes to a cluster's configuration. The functions are pure. They fail with kInvalid or kExists,
// and the caller must then discard the configuration.

#pragma once

#include "control/state/config.h"

namespace helium::nodes {

// Makes the machine of a cluster without nodes its first node, which owns all existing daemons. Returns its id.
Result<state::NodeId> add_first_node(state::ClusterConfig& config, state::NodeConfig node);
// Adds a node, and a new safekeeper and pageserver if it has those roles. Returns its id.
Result<state::NodeId> add_node(state::ClusterConfig& config, state::NodeConfig node);

}  // namespace helium::nodes
