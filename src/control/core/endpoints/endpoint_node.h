// Finds the node that runs an endpoint. The functions are pure.

#pragma once

#include "control/core/endpoints/endpoints.h"

namespace helium::control {

// Returns the node that the endpoint is assigned to. An endpoint that names no node
// belongs to the control node with the lowest id, which is the machine that ran `helium init`. The result may
// be the id of a node that has been removed.
inline state::NodeId node_of(const state::ClusterConfig& config, const Endpoint& endpoint) {
  if (endpoint.node != 0) return endpoint.node;
  state::NodeId first = 0;
  for (const state::NodeConfig& each : config.nodes) {
    if (each.has_role(state::NodeRole::kControl) && (first == 0 || each.id < first)) first = each.id;
  }
  return first;
}

// Returns the name of that node, or "-" if there is none.
inline std::string node_name_of(const state::ClusterConfig& config, const Endpoint& endpoint) {
  const state::NodeConfig* const node = config.find_node(node_of(config, endpoint));
  return node == nullptr ? "-" : node->name;
}

// Returns true if the endpoint's directory and processes are on this machine.
inline bool is_local(const state::ClusterConfig& config, const Endpoint& endpoint) {
  return node_of(config, endpoint) == config.own_node;
}

}  // namespace helium::control
