// Server serves a daemon's management API and its metrics. It adds routes, authentication and the browser guard
// (browser_guard.h) to BasicServer. A connection serves one request, whose body may have up to 16 MiB.
//
// Add routes before start(). Handlers run concurrently on the server's threads and may block. Error responses are JSON
// of the form {"msg": "what failed", "hint": "What to do."}, where the hint is optional. /v1/status and /metrics are
// always available.
//
// Every response names the cluster that this process belonged to at start() (see common/base/cluster_identity.h). A
// request that names another cluster is rejected with 421.
//
// If authentication is on (see common/auth/identity.h), requests need "Authorization: Bearer TOKEN", except for
// /v1/status and for /metrics from the local machine. A missing or invalid token gets 401, and a token that does not
// permit the call gets 403.

#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "common/auth/identity.h"
#include "common/base/result.h"
#include "common/http/message.h"
#include "common/io/net.h"

namespace prometheus {
class Registry;
}

namespace helium::http {

// Converts an error to a response. kNotFound becomes 404, kExists 409, kInvalid 400, kLsnTooOld and kLsnInFuture 406,
// kUnavailable and kTimeout 503, and all others 500. The message and the hint are sent, but the detail is not.
Response error_response(const Error& error);
// Returns the caller of a request, for a handler that needs its claims. Errors: those of auth::authenticate().
Result<auth::Caller> authenticate_request(const Request& request);

class Server {
 public:
  using Handler = std::function<Response(const Request&)>;

  // `registry` is served at /metrics in the Prometheus text format.
  explicit Server(std::shared_ptr<prometheus::Registry> registry);
  ~Server();  // Calls stop().

  // Adds a route. `method` is "GET", "PUT", "POST" or "DELETE". `pattern` is a path such as
  // "/v1/tenant/:tenant_id/timeline". The caller's token must permit `action` on the timeline given by :tenant_id and
  // :timeline_id.
  void route(std::string_view method, std::string pattern, Handler handler,
             auth::Action action = auth::Action::kManage);
  // Adds a route whose handler authenticates its callers itself. `path` has no parameters.
  void route_without_token(std::string_view method, std::string path, Handler handler);

  // Sets the function that produces the JSON object served at /v1/status. The default is "{}".
  void set_status(std::function<std::string()> status);

  // Starts the server and returns once it accepts connections. Returns kIo if the address is in use.
  Status start(const HostPort& address);
  // Returns the port that the server listens on, which the system chose if start() was given port 0.
  uint16_t port() const;
  // Closes the port and waits until the running handlers have responded. Idempotent. A handler must not call it.
  void stop();

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::http
