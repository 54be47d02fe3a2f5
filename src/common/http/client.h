// A blocking HTTP client that makes one request per call. A request fails with kUnavailable if the server cannot be
// reached, or with kTimeout. A response counts as success regardless of its status. expect_ok() converts an error
// status into an error with the server's "msg".

#pragma once

#include <string>
#include <string_view>

#include "common/auth/identity.h"
#include "common/base/result.h"
#include "common/http/server.h"
#include "common/io/net.h"

namespace helium::http {

// Sends a request with this process's token. The public paths /v1/status and /metrics are requested without a token.
Result<Response> request(const HostPort& server, std::string_view method, const std::string& path,
                         const std::string& json_body = "", Timeout timeout = std::chrono::seconds(30));
Result<Response> request(const auth::Pass& pass, const HostPort& server, std::string_view method, const std::string& path,
                         const std::string& json_body, Timeout timeout);

// Returns the body of a 2xx response. Other statuses become errors: 404 is kNotFound, 409 is kExists, 400 and 421 are
// kInvalid, 406 is kLsnTooOld, 503 is kUnavailable, and all others are kInternal.
Result<std::string> expect_ok(Result<Response> response);

}  // namespace helium::http
