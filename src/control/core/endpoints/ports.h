// Assigns TCP ports to the endpoints that have them. The functions block.

#pragma once

#include "common/base/result.h"
#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

// Returns the first pair of ports, from the cluster's endpoint_port upwards, that is free and not assigned to any
// endpoint.
Result<std::pair<uint16_t, uint16_t>> choose_endpoint_ports(const state::Cluster& cluster);
// Returns kInvalid if the endpoint's two ports are equal. Returns kExists, naming the owner, if a daemon or another
// endpoint of the cluster has one of them.
Status check_ports_unused(const state::Cluster& cluster, const Endpoint& endpoint);
// Waits for the endpoint's ports to become free. If they stay in use and the user did not choose them, assigns other
// ports and prints the change.
Status acquire_ports(const state::Cluster& cluster, Endpoint& endpoint);

}  // namespace helium::control
