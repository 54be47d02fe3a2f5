// Describes the relay, through which the proxy of any node reaches the endpoints of any other. front.cc has the code.

#pragma once

#include "control/node/daemons.h"

namespace helium::node {

// Returns `helium_node --relay`. The cluster must have nodes.
Daemon relay_daemon(const state::Cluster& cluster);
// Returns those of the two daemons that the roles of this node call for. It is empty in a cluster without nodes.
std::vector<Daemon> relay_and_proxy(const state::Cluster& cluster);

}  // namespace helium::node
