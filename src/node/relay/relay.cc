#include "node/relay/relay.h"

#include <nlohmann/json.hpp>
#include <thread>
#include <utility>

#include "common/auth/credentials.h"
#include "common/auth/transport.h"
#include "common/base/log.h"
#include "node/daemons/relay_client.h"
#include "node/relay/permissions.h"

namespace helium::relay {
namespace {

constexpr Timeout kFirstRequestTimeout{10'000};
constexpr Timeout kNextRequestTimeout{60'000};
constexpr int kUnauthenticatedMax = 512;
constexpr Timeout kLeaseCheckInterval{100};
// A busy machine may renew its lease late. Its sessions only wait for that, unless it takes this many checks.
constexpr int kChecksBeforeClosing = 100;
constexpr int kChecksForNewRequest = 10;

Result<wire::RelayRequest> receive_request(auth::Channel& channel, Timeout timeout) {
  HELIUM_ASSIGN(const std::string text, node::receive_relay_frame(channel, timeout));
  return wire::parse_relay_request(text);
}

}  // namespace

Relay::Relay(std::filesystem::path dir, Fd routes, const KnownNodes& nodes)
    : dir_(std::move(dir)),
      routes_(std::move(routes)),
      nodes_(nodes),
      lease_(nodes),
      mirror_(
          dir_ / wire::kRoutesDir, nodes,
          [this](const std::string& id, state::NodeId node) { streams_.close_moved(id, node); },
          [this](state::NodeId leader) { streams_.close_moved(OpenStreams::kControlPlane, leader); }) {
  lease_check_ = {kLeaseCheckInterval, PeriodicTask::FirstRun::kAfterInterval, [this] { check_for_lost_lease(); }};
}

std::string Relay::status() const {
  return nlohmann::json{
      {"status", "running"}, {"may_serve", lease_.may_serve()}, {"gets_routes", mirror_.is_connected()}}
      .dump();
}

bool Relay::respond(auth::Channel& client, const wire::RelayResponse& response) {
  return client.send_all(as_bytes(wire::encode_relay_response(response))).has_value();
}

Result<Relay::StoredRoute> Relay::read_route(const std::string& id) const {
  HELIUM_ASSIGN(const std::string text, mirror_.read(id));
  HELIUM_ASSIGN(wire::Route route, wire::parse_route(text));
  return StoredRoute{std::move(route), auth::token_digest(text)};
}

Status Relay::check_lease() const {
  for (int checks = 0; !lease_.may_serve(); ++checks) {
    if (checks == kChecksForNewRequest) return fail(ErrorCode::kUnavailable, "the endpoint's node has no lease");
    std::this_thread::sleep_for(kLeaseCheckInterval);
  }
  return {};
}

// It counts checks instead of time, so that a pause of the whole machine closes nothing.
void Relay::check_for_lost_lease() {
  if (lease_.may_serve()) {
    if (std::exchange(checks_without_lease_, 0) >= kChecksForNewRequest) log::info("this node has a lease again");
    return;
  }
  if (checks_without_lease_ < kChecksBeforeClosing && ++checks_without_lease_ == kChecksForNewRequest)
    log::info("this node has no lease, so it does not serve its endpoints");
  if (checks_without_lease_ == kChecksBeforeClosing) streams_.close_at(nodes_.own());
}

void Relay::serve_proxy(Fd socket) {
  auth::Channel client(std::move(socket));
  const Result<wire::RelayRequest> request = receive_request(client, kFirstRequestTimeout);
  if (!request || wire::is_between_agents(request->kind) || request->kind == wire::RelayKind::kMayServe) return;
  if (wire::is_stream(request->kind)) {
    if (is_permitted({.role = auth::Role::kNode}, nodes_.find(nodes_.own()), *request))
      serve_stream(client, *request, Origin::kOwnProxy);
    return;
  }
  respond(client, call_for_proxy(client.fd(), *request));
}

void Relay::serve_agent(Fd socket) {
  auth::Channel client(std::move(socket));
  const Result<wire::RelayRequest> request = receive_request(client, kFirstRequestTimeout);
  if (request && request->kind == wire::RelayKind::kMayServe) respond(client, check_may_serve(request->id));
  if (request && wire::is_between_agents(request->kind)) serve_between_agents(client, *request, nodes_.own());
}

void Relay::serve_peer(Fd socket) {
  auth::Channel client(std::move(socket));
  Result<wire::RelayRequest> request = fail(ErrorCode::kUnavailable, "");
  if (++unauthenticated_ <= kUnauthenticatedMax && auth::accept_client(client, kFirstRequestTimeout))
    request = receive_request(client, kFirstRequestTimeout);
  --unauthenticated_;
  for (; request; request = receive_request(client, kNextRequestTimeout)) {
    const Result<auth::Caller> caller = auth::authenticate(request->token, client.peer());
    if (!caller || !caller->claims || !is_permitted(*caller->claims, nodes_.find(caller->claims->node), *request)) {
      respond(client, {wire::RelayStatus::kRefused,
                       caller ? "the token does not permit this request" : caller.error().message});
      return;
    }
    if (wire::is_stream(request->kind) || wire::is_between_agents(request->kind)) {
      const auth::TokenWatch removal(caller->claims->node != 0 ? caller->claims->node : nodes_.own(),
                                     [&client] { shutdown_socket(client.fd()); });
      if (wire::is_between_agents(request->kind)) return serve_between_agents(client, *request, caller->claims->node);
      return serve_stream(client, *request, Origin::kPeer);
    }
    if (!respond(client, call_locally(*request))) return;
  }
}

}  // namespace helium::relay
