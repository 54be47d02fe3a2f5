// The routes and tasks with which helium_node runs endpoints (docs/protocols/computes.md).

#pragma once

#include <vector>

#include "common/base/threads/periodic_task.h"
#include "common/http/server.h"

namespace helium::supervisor {

// Adds the routes for the leader's orders and for the relay's wakes. Returns the periodic tasks, which must run for as
// long as the server. Errors: those of opening the cluster.
Result<std::vector<PeriodicTask>> add_compute_routes(http::Server& server);

}  // namespace helium::supervisor
