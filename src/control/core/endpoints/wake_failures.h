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

// Tells the process's placement::AgentExits about a start that a wake has just attempted. Thread safe.
void record_start(state::NodeId node, const std::string& name, std::chrono::steady_clock::time_point began,
                  const Status& started);
// Returns its login_waits(). Thread safe.
std::map<placement::AgentExits::Key, placement::Millis> find_exiting_agents();

}  // namespace helium::control
