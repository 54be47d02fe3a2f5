#include "common/http/server.h"

#include <errno.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <httplib.h>
#include <prometheus/registry.h>
#include <prometheus/text_serializer.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <cstring>
#include <functional>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <regex>
#include <sstream>
#include <thread>
#include <vector>

#include "common/auth/identity.h"
#include "common/base/check.h"
#include "common/base/cluster_identity.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/http/browser_guard.h"
#include "common/http/workers.h"
#include "common/io/fd.h"

namespace helium::http {
namespace {

constexpr size_t kBodyMax = 16 * 1024 * 1024;

std::string machine_name() {
  char name[256] = {};
  return ::gethostname(name, sizeof(name) - 1) == 0 ? name : "";
}

Response refused(int status, const std::string& reason) {
  return {status, nlohmann::json{{"msg", reason}}.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace), "application/json"};
}

// Returns an error response if the request must be rejected based on its headers, before its body is read.
std::optional<Response> refuse_unread(const httplib::Request& request, const std::string& listen_host,
                                      const std::string& machine) {
  const std::string host = request.get_header_value("Host");
  if (!is_own_host(host, listen_host, machine)) {
    return refused(403, fmt::format("'{}' is not a name of this server: use its address", host));
  }
  if (const std::string origin = request.get_header_value("Origin"); is_foreign_origin(origin, host)) {
    return refused(403, fmt::format("a page of '{}' may not use this server", origin));
  }
  // The size of a chunked or compressed body is known only after reading it.
  if (request.has_header("Transfer-Encoding") || request.has_header("Content-Encoding")) {
    return refused(411, "a body comes as it is, with its Content-Length");
  }
  if (request.get_header_value<uint64_t>("Content-Length") > kBodyMax) {
    return refused(413, fmt::format("a body has at most {} bytes", kBodyMax));
  }
  return std::nullopt;
}

}  // namespace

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
  // The message may quote bytes of the request that are not UTF-8.
  const nlohmann::json body{{"msg", error.message}};
  return {status, body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace), "application/json"};
}

namespace {

// Rejects a request from another cluster with 421 (Misdirected Request).
std::optional<Response> refuse_other_cluster(const ClusterIdentity& ours, const httplib::Request& request) {
  const ClusterIdentity theirs{request.get_header_value(kClusterIdName),
                               decode_folder(request.get_header_value(kClusterFolderName))};
  const Status same = check_same_cluster(ours, theirs, fmt::format("this {}", program_invocation_short_name));
  if (same) return std::nullopt;
  return Response{421, nlohmann::json{{"msg", same.error().message}}.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)};
}

Result<auth::Caller> caller_of(const httplib::Request& request) {
  constexpr std::string_view kBearer = "Bearer ";
  const std::string header = request.get_header_value("Authorization");
  const bool has_one = header.starts_with(kBearer) && request.get_header_value_count("Authorization") == 1;
  return auth::authenticate(has_one ? header.substr(kBearer.size()) : "");
}

std::optional<Response> refuse_stranger(const httplib::Request& request) {
  const bool is_local = request.remote_addr.starts_with("127.");
  if (request.method == "GET" && (request.path == "/v1/status" || (request.path == "/metrics" && is_local))) return std::nullopt;
  const Result<auth::Caller> caller = caller_of(request);
  if (!caller) return refused(401, caller.error().message);
  const Status allowed = request.path == "/metrics" ? caller->may(auth::Action::kManage) : Status();
  return allowed ? std::nullopt : std::optional(refused(403, allowed.error().message));
}

std::optional<TenantTimelineId> timeline_in_path(const Request& request) {
  if (!request.params.contains("tenant_id") || !request.params.contains("timeline_id")) return std::nullopt;
  const Result<TenantId> tenant = parse_tenant_id(request.params.at("tenant_id"));
  const Result<TimelineId> timeline = parse_timeline_id(request.params.at("timeline_id"));
  return tenant && timeline ? std::optional(TenantTimelineId{*tenant, *timeline}) : std::nullopt;
}

std::optional<Response> refuse_action(const httplib::Request& from, const Request& request, auth::Action action) {
  const Result<auth::Caller> caller = caller_of(from);
  if (!caller) return refused(401, caller.error().message);
  // Callers authenticate to an agent with the agent's own token, so that it never sees a more privileged one.
  if (caller->claims && caller->claims->is_endpoint() && caller->claims == auth::own_claims()) return std::nullopt;
  const Status allowed = caller->may(action, timeline_in_path(request));
  return allowed ? std::nullopt : std::optional(refused(403, allowed.error().message));
}

}  // namespace

// A server that survives accept() failures. cpp-httplib stops listening and closes its socket when one accept() fails,
// for example because memory or the system's file table is exhausted. Until stop(), this class then gives it a
// duplicate of the socket, which preserves the queued connections. The worker threads keep running in the meantime.
class Listener : public httplib::Server {
 public:
  Status start() {
    socket_ = duplicate();
    if (!socket_) return fail(ErrorCode::kIo, fmt::format("keep the HTTP socket: {}", strerror(errno)));
    workers_ = std::make_unique<Workers>();
    new_task_queue = [this] { return new Tasks(*workers_); };
    HELIUM_ASSIGN(thread_, start_thread([this] { run(); }));
    return {};
  }
  void stop() {
    if (!workers_) return;
    stopping_ = true;
    shutdown_socket(socket_);  // Makes current and future accept() calls fail.
    svr_sock_ = INVALID_SOCKET;  // Without a free descriptor, accept() fails before it notices the shutdown.
    if (thread_.joinable()) thread_.join();
    workers_.reset();
    socket_.reset();
  }

 private:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::milliseconds kPause{100};
  static constexpr std::chrono::minutes kSayAgain{1};

  // Adapts Workers to the task queue that cpp-httplib owns while it is listening.
  class Tasks : public httplib::TaskQueue {
   public:
    explicit Tasks(Workers& pool) : pool_(pool) {}
    void enqueue(std::function<void()> task) override { pool_.run(std::move(task)); }
    void shutdown() override {}

   private:
    Workers& pool_;
  };

  Fd duplicate() const { return Fd(::fcntl(socket_ ? socket_.get() : svr_sock_.load(), F_DUPFD_CLOEXEC, 0)); }
  void run() {
    std::optional<Clock::time_point> said;
    while (true) {
      if (svr_sock_ != INVALID_SOCKET) listen_after_bind();
      if (stopping_) return;
      if (!said || Clock::now() - *said > kSayAgain) {
        log::warn("connections wait: none can be accepted", {{"port", "HTTP"}});
        said = Clock::now();
      }
      std::this_thread::sleep_for(kPause);
      svr_sock_ = duplicate().release();
      if (stopping_) return;
    }
  }

  Fd socket_;
  std::atomic<bool> stopping_{false};
  std::unique_ptr<Workers> workers_;
  std::thread thread_;
};

struct Server::Impl {
  Listener server;
  std::shared_ptr<prometheus::Registry> registry;
  Mutex status_mutex;
  std::function<std::string()> status = [] { return std::string("{}"); };  // Guarded by status_mutex.
  uint16_t port = 0;
};

Server::Server(std::shared_ptr<prometheus::Registry> registry) : impl_(std::make_unique<Impl>()) {
  impl_->registry = std::move(registry);
  // Set only SO_REUSEADDR. With SO_REUSEPORT, cpp-httplib's default, two daemons could silently share a port.
  impl_->server.set_socket_options([](socket_t socket) {
    const int one = 1;
    setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
  });
  impl_->server.set_tcp_nodelay(true);
  // Allow one request per connection, so that the unread body of a rejected request is not parsed as the next request.
  impl_->server.set_keep_alive_max_count(1);
  impl_->server.set_payload_max_length(kBodyMax);
  impl_->server.Get("/metrics", [this](const httplib::Request&, httplib::Response& response) {
    response.set_content(prometheus::TextSerializer().Serialize(impl_->registry->Collect()),
                         "text/plain; version=0.0.4");
  });
  impl_->server.Get("/v1/status", [this](const httplib::Request&, httplib::Response& response) {
    MutexLock lock(impl_->status_mutex);
    const auto status = impl_->status;
    lock.unlock();
    response.set_content(status(), "application/json");
  });
  impl_->server.set_error_handler([](const httplib::Request& request, httplib::Response& response) {
    if (!response.body.empty() || response.status != 404) return;
    response.set_content(nlohmann::json{{"msg", "no such path: " + request.path}}.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace),
                         "application/json");
  });
}

Server::~Server() { stop(); }

void Server::route(std::string_view method, std::string pattern, Handler handler, auth::Action action) {
  // Convert a pattern such as "/v1/tenant/:tenant_id" to a regular expression and a list of parameter names.
  std::vector<std::string> names;
  std::string expression;
  std::stringstream parts(pattern);
  for (std::string part; std::getline(parts, part, '/');) {
    if (part.empty()) continue;
    expression += '/';
    if (part[0] == ':') {
      names.push_back(part.substr(1));
      expression += "([^/]+)";
    } else {
      expression += part;
    }
  }
  auto adapter = [names, action, handler = std::move(handler)](const httplib::Request& from, httplib::Response& to) {
    Request request;
    for (size_t i = 0; i < names.size(); ++i) request.params[names[i]] = from.matches[i + 1].str();
    for (const auto& [name, value] : from.params) request.query[name] = value;
    request.body = from.body;
    const std::optional<Response> refusal = refuse_action(from, request, action);
    const Response response = refusal ? *refusal : handler(request);
    to.status = response.status;
    to.set_content(response.body, response.content_type);
  };
  if (method == "GET") {
    impl_->server.Get(expression, adapter);
  } else if (method == "PUT") {
    impl_->server.Put(expression, adapter);
  } else if (method == "POST") {
    impl_->server.Post(expression, adapter);
  } else {
    CHECK(method == "DELETE");
    impl_->server.Delete(expression, adapter);
  }
}

void Server::set_status(std::function<std::string()> status) {
  const MutexLock lock(impl_->status_mutex);
  impl_->status = std::move(status);
}

Status Server::start(const HostPort& address) {
  const ClusterIdentity ours = own_cluster();
  if (ours.is_known()) impl_->server.set_default_headers({{kClusterIdName, ours.id}, {kClusterFolderName, encode_folder(ours.folder)}});
  impl_->server.set_pre_routing_handler([ours, listen_host = address.host, machine = machine_name()](
                                            const httplib::Request& request, httplib::Response& response) {
    std::optional<Response> refusal = refuse_unread(request, listen_host, machine);
    if (!refusal && ours.is_known()) refusal = refuse_other_cluster(ours, request);
    if (!refusal) refusal = refuse_stranger(request);
    if (!refusal) return httplib::Server::HandlerResponse::Unhandled;
    response.status = refusal->status;
    response.set_content(refusal->body, refusal->content_type);
    return httplib::Server::HandlerResponse::Handled;
  });
  if (address.port == 0) {
    const int port = impl_->server.bind_to_any_port(address.host);
    if (port < 0) return fail(ErrorCode::kIo, fmt::format("serve HTTP on {}: cannot bind", to_string(address)));
    impl_->port = static_cast<uint16_t>(port);
  } else {
    if (!impl_->server.bind_to_port(address.host, address.port)) {
      return fail(ErrorCode::kIo, fmt::format("serve HTTP on {}: address already in use or not ours; choose another "
                                              "port",
                                              to_string(address)));
    }
    impl_->port = address.port;
  }
  return impl_->server.start();
}

uint16_t Server::port() const { return impl_->port; }

void Server::stop() { impl_->server.stop(); }

}  // namespace helium::http
