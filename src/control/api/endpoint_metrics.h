// Lets Prometheus scrape the endpoints' agents through the control plane, because most agents have no TCP port
// (docs/operations/monitoring.md).
#pragma once

#include "common/http/server.h"
#include "control/core/operations/engine.h"

namespace helium::api {

// Adds GET /metrics/endpoints, which lists the running endpoints in the format of Prometheus's HTTP service discovery,
// and GET /metrics/endpoints/ID, which returns the metrics of one agent. Neither wakes an endpoint or keeps it awake.
// `engine` must outlive the server.
void add_endpoint_metrics_routes(http::Server& server, control::Engine& engine);

}  // namespace helium::api
