// The request handlers of helium_control. They block and are thread safe.
#pragma once

#include "control/core/operations/engine.h"
#include "common/http/message.h"

namespace helium::api {

// Serves Neon's API v2 (docs/guides/api.md). Requests need an API key.
http::Response serve_api(control::Engine& engine, const http::Request& request);
// Serves the admin socket (docs/protocols/admin.md): the API with the operator's rights and without a key, and the
// operations of commands.
http::Response serve_admin(control::Engine& engine, const http::Request& request);
// Serves the proxy's POST /wake, and responds when the endpoint accepts connections (docs/protocols/proxy.md).
http::Response serve_proxy(control::Engine& engine, const http::Request& request);

}  // namespace helium::api
