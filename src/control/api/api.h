// The request handlers of helium_control. They block and are thread safe.
#pragma once

#include "control/core/operations/engine.h"
#include "common/http/message.h"

namespace helium::api {

// Serves Neon's API v2 (docs/guides/api.md), and the MCP server at /mcp. Requests need an API key.
http::Response serve_api(control::Engine& engine, const http::Request& request);
// Serves the admin socket (docs/protocols/admin.md): the API with the operator's rights and without a key, and the
// operations of commands.
http::Response serve_admin(control::Engine& engine, const http::Request& request);
// Like serve_api(), but also accepts console sessions and sign-ins. `origin` is the console's scheme, host and port.
http::Response serve_console_api(control::Engine& engine, const http::Request& request, const std::string& origin);
// Serves the proxy's POST /wake, /redeem, /recheck and /refresh_keys (docs/protocols/proxy.md). It responds to a wake
// when the endpoint accepts connections.
http::Response serve_proxy(control::Engine& engine, const http::Request& request);

}  // namespace helium::api
