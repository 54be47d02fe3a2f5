// Lets Prometheus find and scrape all daemons and endpoints through the API's port (docs/reference/metrics.md).
//
// Each control node serves the targets and the daemons' metrics from its own replica of the state, so they are
// available without a leader. A scrape neither wakes an endpoint nor keeps it awake.

#pragma once

#include "common/http/server.h"
#include "control/core/operations/engine.h"

namespace helium::api {

// Returns a thread-safe handler that serves the paths below /metrics, and passes all other requests to `next`. Call it
// before the server starts. `engine` must outlive the handler.
http::Server::Handler with_scraping(control::Engine& engine, http::Server::Handler next);

}  // namespace helium::api
