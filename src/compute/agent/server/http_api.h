// The compute's management API and metrics. Routes and responses are documented in docs/protocols/compute_spec.md.
// Ownership: the objects passed to these functions must outlive the server. Threads: the handlers run on the server's
// threads.

#pragma once

#include <memory>

#include "compute/agent/compute.h"
#include "compute/agent/server/suspend_controller.h"
#include "common/http/server.h"

namespace helium::agent {

// Returns a registry that reads its metrics from the compute at each scrape.
std::shared_ptr<prometheus::Registry> make_metrics(const Compute& compute);
void add_routes(http::Server& server, Compute& compute, SuspendController& suspend_controller);

}  // namespace helium::agent
