// A small HTTP/1.1 server for management APIs and metrics, built on cpp-httplib (Debian: libcpp-httplib-dev).
//
// Add routes before start(). Handlers run concurrently on the server's threads. Error responses are JSON of the form
// {"msg":"what is wrong and what to do"}. /v1/status and /metrics are always available.
//
// Every response names the cluster that this process belonged to at start() (see common/base/cluster_identity.h). A request
// that names another cluster is rejected with 421.
//
// If authentication is on (see common/auth/identity.h), requests need "Authorization: Bearer TOKEN", except for /v1/status and
// for /metrics from the local machine. A missing or invalid token gets 401, and a token that does not permit the call
// gets 403.

#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "common/auth/claims.h"
#include "common/base/cluster_identity.h"
#include "common/base/result.h"
#include "common/io/net.h"

namespace prometheus {
class Registry;
}

namespace helium::http {

struct Request {
  std::map<std::string, std::string> params;  // Path parameters. ":tenant_id" in the route becomes params["tenant_id"].
  std::map<std::string, std::string> query;
  std::string body;
};

struct Response {
  int status = 200;
  std::string body;
  std::string content_type = "application/json";
  ClusterIdentity cluster = {};  // In a received response, the cluster that the server named, if any.
};

// Converts an error to a response. kNotFound becomes 404, kExists 409, kInvalid 400, kLsnTooOld and kLsnInFuture 406,
// kUnavailable and kTimeout 503, and all others 500.
Response error_response(const Error& error);

class Server {
 public:
  using Handler = std::function<Response(const Request&)>;

  // `registry` is served at /metrics in the Prometheus text format; it must outlive the server.
  explicit Server(std::shared_ptr<prometheus::Registry> registry);
  ~Server();  // Calls stop().

  // Adds a route. `method` is "GET", "PUT", "POST" or "DELETE". `pattern` is a path such as
  // "/v1/tenant/:tenant_id/timeline". The caller's token must permit `action` on the timeline given by :tenant_id and
  // :timeline_id.
  void route(std::string_view method, std::string pattern, Handler handler, auth::Action action = auth::Action::kManage);
  // Sets the function that produces the JSON object served at /v1/status. The default is "{}".
  void set_status(std::function<std::string()> status);

  // Starts the server and returns once it accepts connections. Returns kIo if the address is in use.
  Status start(const HostPort& address);
  uint16_t port() const;
  void stop();

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::http
