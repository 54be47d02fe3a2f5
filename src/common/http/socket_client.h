// Sends an HTTP request on a socket that the caller has connected, such as a Unix socket. See client.h for the errors.

#pragma once

#include <string>
#include <string_view>

#include "common/auth/channel.h"
#include "common/base/result.h"
#include "common/http/message.h"
#include "common/io/net.h"

namespace helium::http {

// Sends no token, and trusts the server. The socket serves only this request. `timeout` limits each wait for the
// server.
Result<Response> request_on(const Fd& socket, std::string_view method, const std::string& path,
                            const std::string& json_body, Timeout timeout);
// The same for a connection that may be encrypted. The caller must check who the server is.
Result<Response> request_on(auth::Channel& channel, std::string_view method, const std::string& path,
                            const std::string& json_body, Timeout timeout);

}  // namespace helium::http
