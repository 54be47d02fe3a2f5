// Answers one request of the Model Context Protocol's transport "Streamable HTTP". Does no I/O except through the
// tools.
//
// The server keeps no session and always responds with JSON. It speaks the stateless revision 2026-07-28, in which each
// request names its version, and the earlier revisions, which begin with `initialize`.
// Source: the MCP specification, revisions 2026-07-28 and 2025-11-25; JSON-RPC 2.0.
#pragma once

#include "common/http/message.h"
#include "control/features/mcp/tools.h"

namespace helium::mcp {

// The caller must have authenticated the request.
http::Response serve_message(const http::Request& request, const std::vector<Tool>& tools, Backend& backend);

}  // namespace helium::mcp
