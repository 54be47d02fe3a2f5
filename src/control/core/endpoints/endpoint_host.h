// Decides on which address the endpoints that have TCP ports listen.

#pragma once

#include "control/state/config.h"

namespace helium::control {

// A label of a node. `helium cluster enable` sets it if the machine's endpoints did not listen on loopback.
inline constexpr const char* kEndpointHostLabel = "endpoint-host";

// A node's own host is for the traffic between nodes. Endpoints do not move there, because that would change their
// connection strings, and open ports without TLS to the network.
inline std::string endpoint_host(const state::ClusterConfig& config) {
  const state::NodeConfig* const own = config.find_node(config.own_node);
  if (!config.has_network() || own == nullptr) return config.host;
  const auto label = own->labels.find(kEndpointHostLabel);
  return label == own->labels.end() ? "127.0.0.1" : label->second;
}

}  // namespace helium::control
