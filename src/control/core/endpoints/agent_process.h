// Starts the agent of an endpoint on this machine. It is defined in endpoints.cc.

#pragma once

#include "control/core/endpoints/endpoints.h"

namespace helium::control {

// The part of launch_compute() that needs no stored state. The endpoint's directory must have its registration, and
// `flags` must name its credentials if authentication is on.
Result<LaunchedCompute> spawn_agent(const state::Cluster& cluster, const Endpoint& endpoint, bool takes_over,
                                    const std::vector<std::string>& flags);

}  // namespace helium::control
