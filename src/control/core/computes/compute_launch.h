// Stores the assignment of an endpoint, and then orders its node to launch the agent. Only endpoint_start.cc calls it.

#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "common/state/endpoint.h"
#include "control/store/cluster.h"
#include "node/endpoints/agents.h"

namespace helium::control {

// choose_start_number() explains `latest_term`.
Result<node::LaunchedCompute> launch_compute(const state::Cluster& cluster, const Endpoint& endpoint, bool takes_over,
                                             const std::vector<std::string>& flags,
                                             std::optional<uint64_t> latest_term);

}  // namespace helium::control
