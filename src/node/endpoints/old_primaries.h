// The control plane's part in ending the PostgreSQL of a primary that was replaced (compute/agent/wal/primary_lock.h).
//
// Blocking; safe from any thread.

#pragma once

#include "common/state/cluster_dir.h"
#include "common/state/endpoint.h"

namespace helium::node {

// Returns true if a test wants endpoints to behave as if each had its own machine. A replaced primary is then not
// killed locally, so the test can check that the safekeepers' election terms alone stop it from committing.
bool simulates_separate_machines();

// Creates the lock file of the endpoint's timeline and adds it to the agent's arguments. Does nothing for a read-only
// endpoint. Call it under the timeline's WorkLock.
void add_primary_lock(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                      std::vector<std::string>& argv);

// Removes the lock file after the last endpoint of a timeline was destroyed. Call it under the timeline's WorkLock.
void remove_unused_primary_lock(const state::ClusterDir& cluster, const state::Endpoint& destroyed);

// Returns true if the PostgreSQL of some primary of the timeline runs on this machine, whatever the state says.
bool is_primary_lock_held(const state::ClusterDir& cluster, const TimelineId& timeline);

// Kills all PostgreSQL processes of the endpoint without the help of its agent, which may be stopped. Does nothing
// for an endpoint on another node.
void kill_postgres_of(const state::ClusterDir& cluster, const state::Endpoint& endpoint);

}  // namespace helium::node
