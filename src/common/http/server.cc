#include "common/http/server.h"

#include <errno.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <prometheus/registry.h>
#include <prometheus/text_serializer.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <nlohmann/json.hpp>
#include <optional>
#include <vector>

#include "common/auth/transport.h"
#include "common/base/check.h"
#include "common/base/threads/mutex.h"
#include "common/http/basic_server.h"
#include "common/http/browser_guard.h"
#include "common/http/socket_address.h"
#include "common/http/target.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"

namespace helium::http {
namespace {

// Some handlers run for hours, so there are many workers. Two always exist, and the others exit when they are idle.
constexpr Limits kManagementLimits{.max_body_bytes = 16 << 20,
                                   .max_workers = 512,
                                   .max_idle_workers = 2,
                                   .reserved_workers = 2,
                                   .idle_timeout = std::chrono::seconds(5),
                                   .allow_chunked = false};

struct Route {
  std::string method;
  std::vector<std::string> pattern;  // The path segments. One that starts with ':' matches any non-empty segment.
  Server::Handler handler;
  std::optional<auth::Action> action;  // nullopt if the route needs no token.

  bool matches(const Request& request) const {
    const auto segment_matches = [](const std::string& expected, const std::string& actual) {
      return expected.starts_with(':') ? !actual.empty() : expected == actual;
    };
    return method == (request.method == "HEAD" ? "GET" : request.method) &&
           std::ranges::equal(pattern, request.path, segment_matches);
  }
};

std::string machine_name() {
  char name[256] = {};
  return ::gethostname(name, sizeof(name) - 1) == 0 ? name : "";
}

Response json_error(int status, const std::string& message, const std::string& hint = "") {
  nlohmann::json body{{"msg", message}};
  if (!hint.empty()) body["hint"] = hint;
  // Replace invalid UTF-8 instead of throwing, because the message may quote arbitrary bytes of the request.
  return {status, body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)};
}

Response json_error(int status, const Error& error) { return json_error(status, error.message, error.hint); }

bool is_status_path(const Request& request) { return request.path == std::vector<std::string>{"v1", "status"}; }
// Routes below /metrics need the same permission as /metrics itself.
bool is_metrics_path(const Request& request) { return !request.path.empty() && request.path[0] == "metrics"; }

// Each of the following check functions returns the error response if the request must be rejected.

std::optional<Response> check_browser(const Request& request, const std::string& listen_host,
                                      const std::string& machine) {
  const std::string host = request.header("host");
  if (!is_own_host(host, listen_host, machine)) {
    return json_error(403, fmt::format("host name '{}' does not belong to this server", host),
                      "Connect with the server's IP address.");
  }
  if (const std::string origin = request.header("origin"); is_foreign_origin(origin, host)) {
    return json_error(403, fmt::format("cross-origin requests from '{}' are not allowed", origin));
  }
  return std::nullopt;
}

// Rejects a compressed body, because its real size could not be checked before reading it.
std::optional<Response> check_encoding(const Request& request) {
  if (!request.headers.contains("content-encoding")) return std::nullopt;
  return json_error(411, "this server does not support Content-Encoding");
}

// Rejects a large body before it is read. Anybody may send one to a route that needs no token.
std::optional<Response> check_unauthenticated_size(const Request& request) {
  constexpr uint64_t kBodyBytesMax = 64 << 10;
  if (std::strtoull(request.header("content-length").c_str(), nullptr, 10) <= kBodyBytesMax) return std::nullopt;
  return json_error(413, fmt::format("the request body exceeds {} bytes", kBodyBytesMax));
}

std::optional<Response> check_cluster(const Request& request, const ClusterIdentity& server_cluster) {
  const ClusterIdentity client_cluster{request.header(kClusterIdName), decode_dir(request.header(kClusterDirName))};
  const Status same =
      check_same_cluster(server_cluster, client_cluster, fmt::format("this {}", program_invocation_short_name));
  if (same) return std::nullopt;
  return json_error(421, same.error());  // HTTP status 421 is "Misdirected Request".
}

Result<Fd> listen_on_socket(const std::filesystem::path& path) {
  HELIUM_ASSIGN(const Fd dir, open_file(path.parent_path(), O_PATH | O_DIRECTORY));
  return listen_in(dir, path.filename().string());
}

std::optional<Response> check_token(const Request& request, bool is_local) {
  const bool is_public = is_status_path(request) || (is_metrics_path(request) && is_local);
  if (request.method == "GET" && is_public) return std::nullopt;
  const Result<auth::Caller> caller = authenticate_request(request);
  if (!caller) return json_error(401, caller.error());
  const Status allowed = is_metrics_path(request) ? caller->authorize(auth::Action::kManage) : Status();
  return allowed ? std::nullopt : std::optional(json_error(403, allowed.error()));
}

std::optional<TenantTimelineId> timeline_in_path(const Request& request) {
  if (!request.params.contains("tenant_id") || !request.params.contains("timeline_id")) return std::nullopt;
  const Result<TenantId> tenant = parse_tenant_id(request.params.at("tenant_id"));
  const Result<TimelineId> timeline = parse_timeline_id(request.params.at("timeline_id"));
  return tenant && timeline ? std::optional(TenantTimelineId{*tenant, *timeline}) : std::nullopt;
}

std::optional<Response> check_permission(const Request& request, auth::Action action) {
  const Result<auth::Caller> caller = authenticate_request(request);
  if (!caller) return json_error(401, caller.error());
  // An endpoint's agent (compute_ctl) allows every request that carries the agent's own token. Callers use that token
  // so that the agent never receives a more privileged one.
  if (caller->claims && caller->claims->is_endpoint() && caller->claims == auth::own_claims()) return std::nullopt;
  const Status allowed = caller->authorize(action, timeline_in_path(request));
  return allowed ? std::nullopt : std::optional(json_error(403, allowed.error()));
}

}  // namespace

Result<auth::Caller> authenticate_request(const Request& request) {
  constexpr std::string_view kBearer = "Bearer ";
  const std::string header = request.header("authorization");
  return auth::authenticate(header.starts_with(kBearer) ? header.substr(kBearer.size()) : "",
                            {.is_remote = !request.is_within_machine, .key = request.peer_key});
}

Response error_response(const Error& error) {
  int status = 500;
  switch (error.code) {
    case ErrorCode::kNotFound: status = 404; break;
    case ErrorCode::kExists: status = 409; break;
    case ErrorCode::kInvalid: status = 400; break;
    case ErrorCode::kLsnTooOld:
    case ErrorCode::kLsnInFuture: status = 406; break;
    case ErrorCode::kUnavailable:
    case ErrorCode::kTimeout: status = 503; break;
    default: break;
  }
  return json_error(status, error);
}

struct Server::Impl {
  Response handle(Request request) {
    if (request.method == "GET" || request.method == "HEAD") {
      if (is_status_path(request)) return status_response();
      if (is_metrics_path(request) && request.path.size() == 1) {
        return {200, prometheus::TextSerializer().Serialize(registry->Collect()), "text/plain; version=0.0.4"};
      }
    }
    for (const Route& route : routes) {
      if (!route.matches(request)) continue;
      for (size_t i = 0; i < route.pattern.size(); ++i) {
        if (route.pattern[i].starts_with(':')) request.params[route.pattern[i].substr(1)] = request.path[i];
      }
      if (is_metrics_path(request)) return route.handler(request);  // check_token() has checked the permission.
      if (auto rejection = route.action ? check_permission(request, *route.action) : std::nullopt) return *rejection;
      return route.handler(request);
    }
    return json_error(404, fmt::format("no route for {} /{}", request.method, fmt::join(request.path, "/")));
  }

  bool needs_token(const Request& request) const {
    const auto route = std::ranges::find_if(routes, [&](const Route& each) { return each.matches(request); });
    return route == routes.end() || route->action;
  }

  Response status_response() {
    MutexLock lock(status_mutex);
    const auto produce_status = status;
    lock.unlock();
    return {200, produce_status()};
  }

  std::shared_ptr<prometheus::Registry> registry;
  std::vector<Route> routes;
  Mutex status_mutex;
  std::function<std::string()> status GUARDED_BY(status_mutex) = [] { return std::string("{}"); };
  uint16_t port = 0;
  std::unique_ptr<BasicServer> server;
};

Server::Server(std::shared_ptr<prometheus::Registry> registry) : impl_(std::make_unique<Impl>()) {
  impl_->registry = std::move(registry);
}

Server::~Server() { stop(); }

void Server::route(std::string_view method, std::string pattern, Handler handler, auth::Action action) {
  CHECK(method == "GET" || method == "PUT" || method == "POST" || method == "DELETE");
  Result<Target> target = parse_target(pattern);
  CHECK(target.has_value());
  impl_->routes.push_back({std::string(method), std::move(target->path), std::move(handler), action});
}

void Server::route_without_token(std::string_view method, std::string path, Handler handler) {
  route(method, std::move(path), std::move(handler));
  impl_->routes.back().action.reset();
}

void Server::set_status(std::function<std::string()> status) {
  const MutexLock lock(impl_->status_mutex);
  impl_->status = std::move(status);
}

Status Server::start(const HostPort& address) {
  const bool is_socket = is_socket_address(address);
  Result<Fd> listener = is_socket ? listen_on_socket(address.host) : tcp_listen(address);
  if (!listener) {
    return fail(ErrorCode::kIo, "could not start the HTTP server: " + listener.error().message,
                "Choose a free port on an address of this machine.");
  }
  if (!is_socket) impl_->port = local_port(*listener);

  const ClusterIdentity cluster = own_cluster();
  BasicServer::Options options{
      .handler = [impl = impl_.get()](const Request& request) { return impl->handle(request); },
      .make_error = [](int status, const std::string& message) { return json_error(status, message); },
      .limits = kManagementLimits,
      .tls_context = [] { return auth::has_nodes() ? auth::own_node_tls() : nullptr; },
      .requires_tls = auth::requires_tls};
  options.check_headers = [impl = impl_.get(), cluster, listen_host = address.host,
                           machine = machine_name()](const Request& request) {
    std::optional<Response> rejection = check_browser(request, listen_host, machine);
    if (!rejection) rejection = check_encoding(request);
    if (!rejection) rejection = check_cluster(request, cluster);
    if (rejection) return rejection;
    if (!impl->needs_token(request)) return check_unauthenticated_size(request);
    return check_token(request, request.is_within_machine || request.peer.starts_with("127."));
  };
  if (cluster.is_known()) {
    options.response_headers = {{kClusterIdName, cluster.id}, {kClusterDirName, encode_dir(cluster.dir)}};
  }
  HELIUM_ASSIGN(impl_->server, BasicServer::start(std::move(*listener), std::move(options)));
  return {};
}

uint16_t Server::port() const { return impl_->port; }

void Server::stop() { impl_->server.reset(); }

}  // namespace helium::http
