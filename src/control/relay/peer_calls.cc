#include "control/relay/peer_calls.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "common/auth/transport.h"
#include "control/node/relay_client.h"

namespace helium::relay {
namespace {

constexpr size_t kIdleConnectionsPerNode = 16;
constexpr Timeout kPeerConnectTimeout{3000};

}  // namespace

Result<wire::RelayResponse> PeerCalls::call_on(auth::Channel channel, state::NodeId node,
                                               const wire::RelayRequest& request, Timeout timeout) {
  Result<wire::RelayResponse> response = node::exchange_with_relay(channel, request, timeout);
  const MutexLock lock(mutex_);
  if (!response)
    idle_.erase(node);  // The other connections have probably ended too.
  else if (idle_[node].size() < kIdleConnectionsPerNode)
    idle_[node].push_back(std::move(channel));
  return response;
}

wire::RelayResponse PeerCalls::call(const state::NodeConfig& node, const wire::RelayRequest& request, Timeout timeout) {
  const auto unavailable = [&node](const Error& error) {
    return wire::RelayResponse{wire::RelayStatus::kUnavailable,
                               fmt::format("node '{}' does not respond: {}", node.name, error.message)};
  };
  std::optional<auth::Channel> reused;
  {
    const MutexLock lock(mutex_);
    if (std::vector<auth::Channel>& idle = idle_[node.id]; !idle.empty()) {
      reused = std::move(idle.back());
      idle.pop_back();
    }
  }
  if (reused) {
    const Result<wire::RelayResponse> response = call_on(std::move(*reused), node.id, request, timeout);
    if (response) return *response;
    if (response.error().code == ErrorCode::kTimeout) return unavailable(response.error());
  }
  Result<auth::Channel> channel = auth::connect_to_daemon(node::relay_address(node), auth::own_client_token(),
                                                          std::min(timeout, kPeerConnectTimeout));
  if (!channel) return unavailable(channel.error());
  enable_keepalive(channel->fd());
  const Result<wire::RelayResponse> response = call_on(std::move(*channel), node.id, request, timeout);
  return response ? *response : unavailable(response.error());
}

}  // namespace helium::relay
