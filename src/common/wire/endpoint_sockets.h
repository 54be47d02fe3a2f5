// The Unix sockets of an endpoint that has no TCP ports (docs/protocols/compute_spec.md).
#pragma once

#include <cstdint>

namespace helium::wire {

// The agent's HTTP API, relative to the endpoint's directory.
inline constexpr const char* kAgentHttpSocket = "sock/http.sock";
// The name in sock/ that the agent's socket for proxies has while the endpoint is paused. It asks the node to freeze
// the endpoint (docs/protocols/freezing.md).
inline constexpr const char* kPausedAgentSocket = "agent.paused";
// PostgreSQL's `port` setting. It only determines the name of its socket, sock/.s.PGSQL.5432.
inline constexpr uint16_t kSocketOnlyPort = 5432;

}  // namespace helium::wire
