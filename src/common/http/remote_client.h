// A blocking HTTP client for the public API of a server on another machine. Each call uses a new connection. Thread
// safe. Errors: those of client.h, and kInvalid if the TLS handshake fails. The token is sent only after the server's
// certificate has been verified.

#pragma once

#include <string>
#include <string_view>

#include "common/http/message.h"
#include "common/http/tls.h"
#include "common/io/net.h"

namespace helium::http {

struct RemoteServer {
  HostPort address;
  TlsContext tls;     // From client_tls(). Null for plain HTTP.
  std::string token;  // Sent as "Authorization: Bearer TOKEN".
};

// `target` is a percent-encoded path with an optional query. `timeout` limits each wait for the server.
Result<Response> request_remote(const RemoteServer& server, std::string_view method, const std::string& target,
                                const std::string& json_body, Timeout timeout);

}  // namespace helium::http
