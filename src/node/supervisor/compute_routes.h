// The routes and tasks with which helium_node runs endpoints (docs/protocols/computes.md).

#pragma once

#include <vector>

#include "common/base/threads/periodic_task.h"
#include "common/http/server.h"
#include "common/state/cluster_dir.h"

namespace helium::supervisor {

// Adds the routes for the leader's orders, for the relay's wakes, and for the leases that a safekeeper node grants to
// compute nodes (docs/protocols/relay.md). Returns the periodic tasks, which must run for as long as the server.
std::vector<PeriodicTask> add_compute_routes(http::Server& server, state::ClusterDir opened);

}  // namespace helium::supervisor
