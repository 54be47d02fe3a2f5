// Stops and removes endpoints for an operation, whatever state their computes are in. The functions block.

#pragma once

#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

// Stops and destroys endpoints, also if clients keep waking them.
Status remove_endpoints(state::Cluster& cluster, const std::vector<Endpoint>& endpoints);

enum class NodeMayWake { kNo, kYes };

// Stops the computes, and kills those that do not exit. No node starts an endpoint again unless `node_may_wake` allows
// it. If a compute could not be stopped, its assignment ends.
Status force_stop_computes(const state::Cluster& cluster, std::vector<Endpoint> endpoints,
                           NodeMayWake node_may_wake = NodeMayWake::kNo);

// Returns true, once, if these functions have begun to stop this compute of a job. Thread safe.
bool take_forced_stop(const std::string& job_endpoint);

inline constexpr Timeout kSuspendTimeout = std::chrono::seconds(30);

}  // namespace helium::control
