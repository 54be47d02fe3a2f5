#include "node/relay/peer_calls.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "common/auth/transport.h"
#include "common/base/threads/thread.h"
#include "node/daemons/relay_client.h"

namespace helium::relay {
namespace {

// A login uses two streams, and a wake two more.
constexpr size_t kSparesPerNode = 3;
constexpr int kOpeningSparesMax = 8;
constexpr Timeout kPeerConnectTimeout{3000};

}  // namespace

Result<PeerCalls::Exchange> PeerCalls::exchange_on_new(const HostPort& relay, const wire::RelayRequest& request,
                                                       Timeout timeout) {
  HELIUM_ASSIGN(auth::Channel channel,
                auth::connect_to_daemon(relay, auth::own_client_token(), std::min(timeout, kPeerConnectTimeout)));
  enable_keepalive(channel.fd());
  HELIUM_ASSIGN(wire::RelayResponse response, node::exchange_with_relay(channel, request, timeout));
  return Exchange{std::move(channel), std::move(response)};
}

Result<PeerCalls::Exchange> PeerCalls::exchange(const HostPort& relay, const wire::RelayRequest& request,
                                                Timeout timeout) {
  if (std::optional<auth::Channel> open = idle_.take(relay)) {
    const Result<wire::RelayResponse> response = node::exchange_with_relay(*open, request, timeout);
    if (response) return Exchange{std::move(*open), *response};
    idle_.close(relay);  // The other connections have probably ended too.
    if (response.error().code == ErrorCode::kTimeout) return fail(response.error());
  }
  return exchange_on_new(relay, request, timeout);
}

// A relay waits for long only on a connection that has shown its token, so a spare one asks for an unknown route.
void PeerCalls::add_spares(const HostPort& relay) {
  const auto open = [this, relay] {
    Result<Exchange> done =
        exchange_on_new(relay, {.kind = wire::RelayKind::kConfirmRoute, .id = "spare"}, kPeerConnectTimeout);
    if (done && done->response.status != wire::RelayStatus::kRefused) idle_.put(relay, std::move(done->channel));
    --opening_spares_;
  };
  for (size_t spares = idle_.count(relay); spares < kSparesPerNode && opening_spares_ < kOpeningSparesMax; ++spares) {
    Result<std::thread> thread = start_thread(open);
    if (!thread) return;
    ++opening_spares_;
    thread->detach();
  }
}

wire::RelayResponse PeerCalls::call(const state::NodeConfig& node, const wire::RelayRequest& request, Timeout timeout) {
  Result<Exchange> done = exchange(node::relay_address(node), request, timeout);
  if (!done)
    return {wire::RelayStatus::kUnavailable,
            fmt::format("node '{}' does not respond: {}", node.name, done.error().message)};
  idle_.put(node::relay_address(node), std::move(done->channel));
  return done->response;
}

Result<auth::Channel> PeerCalls::open_stream(const state::NodeConfig& node, const wire::RelayRequest& request,
                                             Timeout timeout) {
  Result<Exchange> done = exchange(node::relay_address(node), request, timeout);
  if (done && !wire::is_between_agents(request.kind)) add_spares(node::relay_address(node));
  if (done && done->response.is_ok()) return std::move(done->channel);
  return fail(ErrorCode::kUnavailable, fmt::format("could not connect through the relay of node '{}': {}", node.name,
                                                   done ? done->response.body : done.error().message));
}

}  // namespace helium::relay
