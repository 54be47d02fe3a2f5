// Sends the requests that each node repeats every second: reports, and those for leases and routes.
//
// They reuse their connections. A TLS handshake for each would be most of an idle node's work, and would keep an
// overloaded leader from recovering.

#pragma once

#include "common/auth/identity.h"
#include "common/http/client.h"

namespace helium::node {

// Returns the body of the response. The request must be safe to repeat. Errors: those of http::expect_ok(). Thread
// safe.
inline Result<std::string> post_periodic_request(const HostPort& server, const std::string& path,
                                                 const std::string& body, Timeout timeout) {
  Result<http::Response> response =
      http::request(auth::own_client_token(), server, "POST", path, body, timeout, http::ConnectionUse::kMayReuse);
  // The token, or the key with which the connection was opened, may just have been replaced.
  if (response && response->status / 100 == 4) response = http::request(server, "POST", path, body, timeout);
  return http::expect_ok(std::move(response));
}

}  // namespace helium::node
