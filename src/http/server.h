// A small HTTP/1.1 server for management APIs and metrics, on cpp-httplib (Debian: libcpp-httplib-dev).
//
// Routes are added before start(); handlers run on the server's own threads, several at a time. Errors are
// JSON: {"msg":"what is wrong and what to do"}. /v1/status and /metrics are always there. Every answer names the cluster
// that this process belongs to at start() (base/cluster_identity.h); a request that names another one is refused: 421.
// With authentication on (auth/identity.h) all but /v1/status, and /metrics from this machine, needs "Authorization: Bearer TOKEN":
// 401 without a good one, 403 when it does not permit the call.

#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "auth/claims.h"
#include "base/cluster_identity.h"
#include "base/result.h"
#include "io/net.h"

namespace prometheus {
class Registry;
}

namespace helium::http {

struct Request {
  std::map<std::string, std::string> params;  // ":tenant_id" in the route becomes params["tenant_id"]
  std::map<std::string, std::string> query;
  std::string body;
};

struct Response {
  int status = 200;
  std::string body;
  std::string content_type = "application/json";
  ClusterIdentity cluster = {};  // of a response that was received: who answered, as far as it said so
};

// The response for an error: 404 kNotFound, 409 kExists, 400 kInvalid, 503 kUnavailable and kTimeout, else 500.
Response error_response(const Error& error);

class Server {
 public:
  using Handler = std::function<Response(const Request&)>;

  // `registry` is served at /metrics in the Prometheus text format; it must outlive the server.
  explicit Server(std::shared_ptr<prometheus::Registry> registry);
  ~Server();  // stops

  // method: "GET", "PUT", "POST" or "DELETE"; pattern: "/v1/tenant/:tenant_id/timeline".
  // The caller's token must permit `action`, on the timeline that :tenant_id and :timeline_id name.
  void route(std::string_view method, std::string pattern, Handler handler, auth::Action action = auth::Action::kManage);
  // What /v1/status answers, a JSON object; "{}" by default.
  void set_status(std::function<std::string()> status);

  // Errors: kIo when the address is taken. Returns when the server accepts connections.
  Status start(const HostPort& address);
  uint16_t port() const;
  void stop();

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace helium::http
