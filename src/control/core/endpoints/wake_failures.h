// Remembers the endpoints whose wakes keep failing. They have no agent that could report it.

#pragma once

#include "control/store/cluster.h"
#include "common/state/endpoint.h"

namespace helium::control {

// Stores a failure at most every ten seconds, and forgets the failures after a success. It ignores errors of the state.
void record_wake(const state::Cluster& cluster, const state::Endpoint& endpoint, bool has_succeeded);

// Returns the names of the endpoints whose wakes have failed repeatedly, and last in the past minutes.
std::vector<std::string> find_failing_wakes(const state::Cluster& cluster);

// Records in memory that an agent has exited during a wake.
void record_exit_during_wake(state::NodeId node, const std::string& name);
// Returns for how long that has kept happening, by node and endpoint. Both functions are thread safe.
std::map<std::pair<state::NodeId, std::string>, std::chrono::seconds> find_exiting_agents();

}  // namespace helium::control
