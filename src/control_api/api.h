// The two things that helium_control serves. Safe from any thread; blocking.
#pragma once

#include "control/engine.h"
#include "net/http_server.h"

namespace helium::control_api {

// Neon's API v2 (docs/api.md), for holders of a key.
net::HttpResponse serve_api(control::Engine& engine, const net::HttpRequest& request);
// POST /wake, answered when the endpoint takes connections: docs/protocols/proxy.md.
net::HttpResponse serve_proxy(control::Engine& engine, const net::HttpRequest& request);

}  // namespace helium::control_api
