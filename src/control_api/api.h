// The two things that helium_control serves. Safe from any thread; blocking.
#pragma once

#include "control/engine.h"
#include "net/http_server.h"

namespace helium::control_api {

// Neon's API v2 (docs/api.md), for holders of a key.
net::HttpResponse serve_api(control::Engine& engine, const net::HttpRequest& request);
// run/proxy.sock: POST /wake {"id": "ep-…"} is answered when that endpoint takes connections.
net::HttpResponse serve_proxy(control::Engine& engine, const net::HttpRequest& request);

}  // namespace helium::control_api
