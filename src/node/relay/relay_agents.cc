// The requests of the agents. A connection carries one.

#include <array>
#include <optional>

#include "common/auth/transport.h"
#include "node/daemons/relay_client.h"
#include "node/relay/relay.h"

namespace helium::relay {
namespace {

// A starting primary waits for the status of each standby, so a node that is down must not take long.
constexpr Timeout kPeerStatusTimeout{2000};
constexpr size_t kAgentStatusBytes = 8 << 10;

// The status is kNotFound if the agent is not running, and kUnavailable if it does not respond.
wire::RelayResponse read_agent_status(Result<auth::Channel> agent) {
  constexpr std::string_view kRequest = "GET /v1/status HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
  constexpr std::string_view kEndOfHead = "\r\n\r\n";
  if (!agent || !agent->send_all(as_bytes(kRequest))) return {wire::RelayStatus::kNotFound};
  std::string text;
  std::array<std::byte, 4096> buffer;
  for (const auto deadline = std::chrono::steady_clock::now() + kPeerStatusTimeout; text.size() < kAgentStatusBytes;) {
    if (std::chrono::steady_clock::now() > deadline) return {wire::RelayStatus::kUnavailable};
    const Result<size_t> size = agent->recv_some(buffer, kPeerStatusTimeout);
    if (!size && size.error().code == ErrorCode::kTimeout) return {wire::RelayStatus::kUnavailable};
    if (!size) break;
    text += as_text(ByteView(buffer).first(*size));
  }
  if (!text.starts_with("HTTP/1.1 200") || !text.contains(kEndOfHead)) return {wire::RelayStatus::kNotFound};
  return {wire::RelayStatus::kOk, text.substr(text.find(kEndOfHead) + kEndOfHead.size())};
}

wire::RelayResponse request_agent_status(const std::optional<state::NodeConfig>& peer,
                                         const wire::RelayRequest& request) {
  if (!peer) return {wire::RelayStatus::kNotFound};
  Result<auth::Channel> channel =
      auth::connect_to_daemon(node::relay_address(*peer), auth::own_client_token(), kPeerStatusTimeout);
  if (!channel) return {wire::RelayStatus::kUnavailable, channel.error().message};
  return node::exchange_with_relay(*channel, request, kPeerStatusTimeout).value_or(wire::RelayResponse());
}

}  // namespace

Result<wire::Route> Relay::route_for_agent(const wire::RelayRequest& request, state::NodeId sender) const {
  if (!wire::is_file_name(request.argument)) return fail(ErrorCode::kInvalid, "the request does not name its sender");
  HELIUM_ASSIGN(const StoredRoute caller, read_route(request.argument));
  HELIUM_ASSIGN(const StoredRoute called, read_route(request.id));
  if (caller.route.node != sender || caller.route.dir.empty() || caller.route.timeline != called.route.timeline)
    return fail(ErrorCode::kInvalid, "the sender's node has no such endpoint on that timeline");
  if (sender != nodes_.own() && called.route.node != nodes_.own())
    return fail(ErrorCode::kUnavailable, "the endpoint is not on this node");
  return called.route;
}

void Relay::serve_between_agents(auth::Channel& client, wire::RelayRequest request, state::NodeId sender) {
  Result<wire::Route> route = route_for_agent(request, sender);
  if (!route) {  // One of the two endpoints may just have moved.
    mirror_.catch_up();
    route = route_for_agent(request, sender);
  }
  if (!route) return (void)respond(client, {wire::RelayStatus::kNotFound, route.error().message});
  request.dir = route->dir;
  if (request.kind == wire::RelayKind::kPeerStatus) {
    return (void)respond(client, route->node == nodes_.own() ? read_agent_status(connect_to(route->node, request))
                                                             : request_agent_status(nodes_.find(route->node), request));
  }
  forward_stream(client, request, {request.id, route->dir, route->node}, Origin::kPeer);
}

wire::RelayResponse Relay::check_may_serve(const std::string& id) const {
  if (!node::needs_lease(nodes_.all(), nodes_.own())) return {wire::RelayStatus::kNotFound, "the node needs no lease"};
  if (!lease_.may_serve()) return {wire::RelayStatus::kUnavailable, "the node has no lease"};
  const Result<StoredRoute> stored = read_route(id);
  if (!stored || stored->route.node != nodes_.own())
    return {wire::RelayStatus::kOutdated, "the endpoint is not routed to this node"};
  return {wire::RelayStatus::kOk};
}

}  // namespace helium::relay
