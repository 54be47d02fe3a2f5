// A blocking HTTP client for the daemons' management APIs. The
// functions are thread safe.
//
// Any response counts as success, whatever its status. Otherwise a request fails with:
// - kUnavailable if it could not be sent, or if the server runs as a user who must not receive the token;
// - kTimeout if the server did not accept the connection in time or sent no complete response, in which case it may
//   have executed the request;
// - kCorrupt if the response is too large.

#pragma once

#include <string>
#include <string_view>

#include "common/auth/identity.h"
#include "common/base/result.h"
#include "common/http/server.h"
#include "common/io/net.h"

namespace helium::http {

// From now on, the process keeps its connections to other nodes open for some seconds, which saves two round trips. It
// uses them for GET, and where the caller allows it. A POST on such a connection fails with kTimeout instead of
// kUnavailable if the node has just been cut off.
void keep_connections_open();
enum class ConnectionUse { kNew, kMayReuse };

// Sends a request with this process's token. The public paths /v1/status and /metrics are requested without a token.
// `path` may include a query. `timeout` limits each wait for the server, not the whole request.
Result<Response> request(const HostPort& server, std::string_view method, const std::string& path,
                         const std::string& json_body = "", Timeout timeout = std::chrono::seconds(30));
// Sends a POST with the operator token, to a route that requires auth::Action::kOperate.
Result<Response> post_as_operator(const HostPort& server, const std::string& path, const std::string& body,
                                  Timeout timeout, ConnectionUse connection = ConnectionUse::kNew);
// Sends a request with the token in `pass`, after checking that the server runs as the user that `pass` names.
Result<Response> request(const auth::ClientToken& pass, const HostPort& server, std::string_view method,
                         const std::string& path, const std::string& json_body, Timeout timeout,
                         ConnectionUse connection = ConnectionUse::kNew);

// Returns the body of a 2xx response. Other statuses become errors: 404 is kNotFound, 409 is kExists, 400 and 421 are
// kInvalid, 406 is kLsnTooOld, 503 is kUnavailable, and all others are kInternal. The error has the server's message
// and hint.
Result<std::string> expect_ok(Result<Response> response);

// Returns true if the response has an error status but not the error body of a Helium daemon, which means that another
// program is listening on the port.
bool is_foreign_error(const Response& response);

}  // namespace helium::http
