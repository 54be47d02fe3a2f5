// Serves HTTP on the proxy's ports. One table in routes.cc maps each request to its handler.
// docs/protocols/serverless.md describes the requests.

#pragma once

#include <memory>

#include "proxy/session/connection.h"

namespace helium::proxy {

// Serves requests until the connection ends or becomes a WebSocket. Runs on the worker's thread.
Task<> serve_http(Worker& worker, std::unique_ptr<Connection> connection);

}  // namespace helium::proxy
