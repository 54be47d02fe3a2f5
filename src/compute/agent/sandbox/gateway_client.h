// The agent's side of the gateway (gateway.h), which is its only way out of a sandbox. The functions block and are
// thread safe.

#pragma once

#include <string>

#include "common/io/net.h"

namespace helium::agent {

inline constexpr const char* kGatewayDir = "/gateway";
inline constexpr const char* kGatewaySocket = "socket";

// Sends all later connections of this process through the gateway. Call it before any thread starts.
void use_gateway();
bool is_sandboxed();

// Sends one request without its line end, and returns the blocking socket that it has opened. The errors are those that
// the gateway reports, and those of a socket.
Result<Fd> call_gateway(const std::string& request, Timeout timeout);
// Connects to the "agent" or the "postgres" of another endpoint on this machine. `api` is its address in endpoint.json.
Result<Fd> connect_to_sandboxed_peer(const std::string& service, const HostPort& api, Timeout timeout);

}  // namespace helium::agent
