#include "control/election/forwarding.h"

#include <chrono>
#include <future>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <thread>
#include <utility>

#include "common/auth/identity.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "common/state/nodes.h"
#include "control/election/election.h"
#include "control/election/leadership.h"
#include <algorithm>
#include <vector>
#include "common/base/text/fields.h"

namespace helium::http {
HELIUM_REQUIRED_FIELDS(Request, method, path, params, query, headers, body, peer, is_tls, is_within_machine)
HELIUM_REQUIRED_FIELDS(Response, status, body, content_type, headers)
}  // namespace helium::http

namespace helium::election {
namespace {

using namespace std::chrono_literals;

constexpr auto kLeaderWaitTimeout = 15s;
constexpr Timeout kForwardedRequestTimeout = 1h;

struct LeaderHandlers {
  Mutex mutex;
  std::map<std::string, http::Server::Handler> by_name GUARDED_BY(mutex);
};

LeaderHandlers& leader_handlers() {
  static auto* const handlers = new LeaderHandlers;
  return *handlers;
}

// The messages are CBOR (RFC 8949), because paths, headers and bodies need not be UTF-8.
std::string encode_cbor(const nlohmann::json& value) {
  std::string bytes;
  nlohmann::json::to_cbor(value, bytes);
  return bytes;
}

std::string encode_forwarded(const std::string& name, const http::Request& request) {
  nlohmann::json message = request;
  message["handler"] = name;
  message["peer_key"] = request.peer_key ? state::format_node_key(*request.peer_key) : "";
  return encode_cbor(message);
}

http::Response serve_forwarded(const http::Request& outer) {
  // On one machine, authentication may be off.
  if (!auth::has_nodes())
    return http::error_response({ErrorCode::kInvalid, "this cluster has no nodes that could forward"});
  if (!is_leader()) return http::error_response({ErrorCode::kUnavailable, "this control node is not the leader"});
  const nlohmann::json in = nlohmann::json::from_cbor(outer.body);  // The server turns an exception into an error.
  auto request = in.get<http::Request>();
  // A client on the follower's machine counts as that node.
  if (std::exchange(request.is_within_machine, false))
    request.peer_key = outer.peer_key;
  else if (const auto key = state::parse_node_key(in.at("peer_key").get<std::string>()))
    request.peer_key = *key;
  if (outer.peer_key) request.params[kForwarderKeyParam] = state::format_node_key(*outer.peer_key);
  const http::Server::Handler handler = [&] {
    LeaderHandlers& handlers = leader_handlers();
    const MutexLock lock(handlers.mutex);
    return handlers.by_name.at(in.at("handler").get<std::string>());
  }();
  return {200, encode_cbor(handler(request)), "application/cbor"};
}

// Returns kUnavailable only if the leader has not executed the request.
Result<http::Response> send_to_leader(const KnownLeader& leader, const std::string& message) try {
  // A request that has been sent cannot be repeated, so do not send it to a leader that has just been lost.
  if (const auto probed = http::request(leader.address, "GET", "/v1/status", "", 1s); !probed)
    return fail(ErrorCode::kUnavailable, probed.error().message);
  // The request runs on its own thread, because a leader that is cut off or paused never closes the connection.
  const auto outcome = std::make_shared<std::promise<Result<std::string>>>();
  std::future<Result<std::string>> received = outcome->get_future();
  HELIUM_ASSIGN(std::thread thread, start_thread([leader, message, outcome] {
                  outcome->set_value(http::expect_ok(
                      http::post_as_operator(leader.address, "/v1/forward", message, kForwardedRequestTimeout)));
                }));
  thread.detach();
  while (received.wait_for(100ms) != std::future_status::ready) {
    if (has_lost_majority() || known_leader().value_or(KnownLeader()).epoch != leader.epoch)
      return fail(ErrorCode::kTimeout, "the leader has changed");
  }
  HELIUM_ASSIGN(const std::string body, received.get());
  return nlohmann::json::from_cbor(body).get<http::Response>();
} catch (const nlohmann::json::exception&) {
  return fail(ErrorCode::kCorrupt, "the leader's response is malformed");
}

// The body has the error fields of both the public API and the management API.
http::Response unavailable_response(const std::string& message) {
  const nlohmann::json body{{"code", ""}, {"message", message}, {"msg", message}};
  return {.status = 503, .body = body.dump(), .headers = {{"Retry-After", "1"}}};
}

http::Response serve_on_leader(const std::string& name, const http::Server::Handler& handler,
                               const http::Request& request) {
  const auto deadline = std::chrono::steady_clock::now() + kLeaderWaitTimeout;
  for (; !is_leader(); std::this_thread::sleep_for(50ms)) {
    if (has_lost_majority() || std::chrono::steady_clock::now() > deadline)
      return unavailable_response(kNoLeaderMessage);
    const std::optional<KnownLeader> leader = known_leader();
    if (!leader || has_won_election()) continue;
    const Result<http::Response> response = send_to_leader(*leader, encode_forwarded(name, request));
    const bool is_read = request.method == "GET";
    if (response && !is_read) refresh_replica();  // The client may read this node's replica next.
    if (response) return *response;
    if (!is_read && response.error().code != ErrorCode::kUnavailable)
      return unavailable_response("the control plane's leader stopped responding, so the request may or may not have "
                                  "taken effect");
  }
  return handler(request);
}

}  // namespace

http::Server::Handler on_leader(const std::string& name, http::Server::Handler handler) {
  LeaderHandlers& handlers = leader_handlers();
  const MutexLock lock(handlers.mutex);
  handlers.by_name[name] = handler;
  return [name, handler](const http::Request& request) { return serve_on_leader(name, handler, request); };
}

void add_leader_routes(http::Server& server) {
  server.route("POST", "/v1/forward", serve_forwarded, auth::Action::kOperate);
  server.route("GET", "/v1/leader", [](const http::Request&) {
    const KnownLeader leader = has_lost_majority() ? KnownLeader() : known_leader().value_or(KnownLeader());
    return http::Response{200, nlohmann::json{{"node", leader.node}, {"epoch", leader.epoch}}.dump()};
  });
}

Result<http::Response> call_control_plane(const state::ClusterConfig& config, std::string_view method,
                                          const std::string& path, const std::string& json_body, Timeout timeout) {
  std::vector<HostPort> addresses = config.control_addresses();
  std::ranges::stable_partition(addresses, [&](const HostPort& each) { return each.host == config.host; });
  Result<http::Response> response;
  for (const HostPort& address : addresses) {
    Result<http::Response> attempt = http::request(address, method, path, json_body, timeout);
    if (attempt ? attempt->status != 503 : attempt.error().code != ErrorCode::kUnavailable) return attempt;
    // A node's response says more than the failure to reach another node.
    if (attempt || &address == &addresses.front()) response = std::move(attempt);
  }
  return response;
}

}  // namespace helium::election
