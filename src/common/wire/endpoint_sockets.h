// The Unix sockets of an endpoint that has no TCP ports (docs/protocols/compute_spec.md).
#pragma once

#include <cstdint>

namespace helium::wire {

// The agent's HTTP API, relative to the endpoint's directory.
inline constexpr const char* kAgentHttpSocket = "sock/http.sock";
// PostgreSQL's `port` setting. It only determines the name of its socket, sock/.s.PGSQL.5432.
inline constexpr uint16_t kSocketOnlyPort = 5432;

}  // namespace helium::wire
