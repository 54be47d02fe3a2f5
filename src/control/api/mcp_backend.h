// Serves /mcp, by connecting the library `mcp` to the API's handlers and to computes. Blocks, and is thread safe.
#pragma once

#include "common/http/message.h"
#include "control/core/operations/engine.h"

namespace helium::api {

inline bool is_mcp_request(const http::Request& request) { return request.path == std::vector<std::string>{"mcp"}; }

using ServeApi = http::Response (*)(control::Engine&, const http::Request&);
// The tools send their requests to `serve`.
// The request needs an API key. A console session is not accepted.
http::Response serve_mcp(control::Engine& engine, const http::Request& request, ServeApi serve);

}  // namespace helium::api
