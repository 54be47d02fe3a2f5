// The request handlers of helium_control. They block and are thread safe.
#pragma once

#include "common/http/message.h"
#include "control/core/operations/engine.h"

namespace helium::api {

// Serves Neon's API v2 (docs/guides/api.md), and the MCP server at /mcp. Requests need an API key.
http::Response serve_api(control::Engine& engine, const http::Request& request);
// Serves the admin socket (docs/protocols/admin.md): the API with the operator's rights and without a key, and the
// operations of commands.
http::Response serve_admin(control::Engine& engine, const http::Request& request);
// Like serve_api(), but also accepts console sessions and sign-ins. `origin` is the console's scheme, host and port.
http::Response serve_console_api(control::Engine& engine, const http::Request& request, const std::string& origin);
// Decides from the headers whether a request to serve_api() may have a large body (admission.h). Returns the error
// response, or else status 200 with the owner of the share that the body counts toward. The request is checked again
// when it is served.
http::Response check_large_body(control::Engine& engine, const http::Request& request);
// The same for a request that the proxy forwards from the console's address.
http::Response check_large_console_body(control::Engine& engine, const http::Request& forwarded);
// Serves the proxy's POST /wake, /redeem, /recheck and /refresh_keys (docs/protocols/proxy.md). It responds to a wake
// when the endpoint accepts connections.
http::Response serve_proxy(control::Engine& engine, const http::Request& request);

}  // namespace helium::api
