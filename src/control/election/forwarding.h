// The leader's side of the requests that followers forward with on_leader() (docs/protocols/nodes.md).

#pragma once

#include "common/http/server.h"

namespace helium::election {

// In a forwarded request, this entry of Request::params has the key of the node that the client has connected to.
inline constexpr const char* kForwarderKeyParam = "forwarder_key";

// A response with this message says that nothing was executed.
inline constexpr const char* kNoLeaderMessage = "the control plane has no leader. It needs most of the control nodes.";

// Adds POST /v1/forward and GET /v1/leader.
void add_leader_routes(http::Server& server);

}  // namespace helium::election
