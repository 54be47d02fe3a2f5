// Remembers the endpoints whose wakes keep failing. They have no agent that could report it.

#pragma once

#include "control/placement/agent_exits.h"
#include "control/store/cluster.h"
#include "common/state/endpoint.h"

namespace helium::control {

// Stores a failure at most every ten seconds, and forgets the failures after a success. It ignores errors of the state.
void record_wake(const state::Cluster& cluster, const state::Endpoint& endpoint, bool has_succeeded);

// Returns the names of the endpoints whose wakes have failed repeatedly, and last in the past minutes.
std::vector<std::string> find_failing_wakes(const state::Cluster& cluster);

// These functions use the process's placement::AgentExits, and are thread safe. The first one takes the result of each
// start that a wake attempts, and the second one returns AgentExits::login_waits().
void record_start(state::NodeId node, const std::string& name, const Status& started);
std::map<placement::AgentExits::Key, placement::Millis> find_exiting_agents();

}  // namespace helium::control
