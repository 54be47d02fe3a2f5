// The requests that get one response.

#include <array>
#include <memory>

#include "common/auth/base64.h"
#include "common/base/threads/thread.h"
#include "common/http/client.h"
#include "common/io/unix_socket.h"
#include "common/io/untrusted_file.h"
#include "common/wire/proxy_link.h"
#include "node/relay/relay.h"

namespace helium::relay {
namespace {

using wire::RelayResponse;
using wire::RelayStatus;

constexpr Timeout kCallTimeout{3000};
constexpr Timeout kNodeWakeTimeout{30'000};

// Passes a cancel key to this node's proxy. It responds with one byte if the key was its own.
RelayResponse cancel_at_own_proxy(const Fd& routes, const std::string& key) {
  const Result<Fd> proxy = connect_in(routes, wire::kCancelSocket);
  std::array<std::byte, 1> response;
  const bool was_found =
      proxy && send_all(*proxy, auth::from_base64(key).value_or(Bytes())) && recv_some(*proxy, response, kCallTimeout);
  return {was_found ? RelayStatus::kOk : RelayStatus::kNotFound};
}

RelayResponse read_saved_role(const std::filesystem::path& dir, const wire::Route& route, const std::string& hex_name) {
  const std::string copy = read_untrusted_file(dir / wire::kRolesCopy, wire::kRolesCopyBytes).value_or("");
  const std::optional<wire::LinkRole> role = wire::find_in_roles_copy(copy, route.timeline, hex_name);
  return role ? RelayResponse{RelayStatus::kOk, wire::encode_link_message(*role)}
              : RelayResponse{RelayStatus::kNotFound};
}

RelayResponse read_claims_key(const std::filesystem::path& dir) {
  const std::string key = read_untrusted_file(dir / wire::kClaimsKeyFile, wire::kClaimsKeyBytes).value_or("");
  if (key.size() != wire::kClaimsKeyBytes) return {RelayStatus::kNotFound};
  return {RelayStatus::kOk, auth::to_base64(as_bytes(key))};
}

RelayResponse wake_on_own_node(const state::NodeConfig& own, const wire::Route& route) {
  if (route.gated || route.disabled) return {RelayStatus::kRefused, "only the control plane can start this endpoint"};
  const Result<std::string> woken = http::expect_ok(
      http::request({own.host, own.port}, "POST", "/v1/endpoint/" + route.dir + "/wake", "", kNodeWakeTimeout));
  return woken ? RelayResponse{RelayStatus::kOk, route.dir}
               : RelayResponse{RelayStatus::kUnavailable, woken.error().message};
}

}  // namespace

RelayResponse Relay::call_for_proxy(const Fd& proxy, wire::RelayRequest request) {
  if (request.kind == wire::RelayKind::kCancel) return cancel_at_other_proxies(request);
  if (request.kind == wire::RelayKind::kReady) {
    // The clients of the only proxy have no better choice than to wait.
    const bool is_ready = lease_.is_in_contact() || nodes_.with_role(state::NodeRole::kProxy).size() < 2;
    return is_ready ? RelayResponse{RelayStatus::kOk}
                    : RelayResponse{RelayStatus::kUnavailable, "the node has no lease"};
  }
  const bool confirms = request.kind == wire::RelayKind::kConfirmRoute;
  Result<StoredRoute> stored = read_route(request.id);
  if (!stored && confirms) {
    mirror_.catch_up();
    stored = read_route(request.id);
  }
  if (!stored) {
    const bool is_unknown = stored.error().code == ErrorCode::kNotFound;
    return {is_unknown ? RelayStatus::kNotFound : RelayStatus::kOutdated, stored.error().message};
  }
  if (confirms) request.argument = stored->digest;
  if (stored->route.node == nodes_.own()) return call_locally(request);
  const std::optional<state::NodeConfig> peer = nodes_.find(stored->route.node);
  if (!peer) return {RelayStatus::kUnavailable, "the endpoint's node is not in the cluster"};
  // A move of the endpoint closes the proxy's connection, so that it does not wait for a node that is down.
  const std::unique_ptr<OpenStreams::Stream> waiting = streams_.add_request({request.id, stored->route.dir, peer->id});
  waiting->add_socket(proxy);
  if (read_route(request.id).value_or(StoredRoute()).route.node != peer->id)
    return {RelayStatus::kOutdated, "the endpoint has moved"};
  return peers_.call(*peer, request, request.kind == wire::RelayKind::kWake ? kNodeWakeTimeout : kCallTimeout);
}

RelayResponse Relay::call_locally(const wire::RelayRequest& request) {
  using enum wire::RelayKind;
  if (request.kind == kCancel) return cancel_at_own_proxy(routes_, request.argument);
  // The lease comes first. A route that is read afterwards has every change that was complete when the request arrived.
  if (const Status leased = check_lease(); !leased) return {RelayStatus::kUnavailable, leased.error().message};
  const Result<StoredRoute> stored = read_route(request.id);
  const std::optional<state::NodeConfig> own = nodes_.find(nodes_.own());
  if (!stored || !own || stored->route.node != own->id ||
      (request.kind == kConfirmRoute && stored->digest != request.argument))
    return {RelayStatus::kOutdated, "the proxy's node and the endpoint's node have different routes"};
  if (request.kind == kConfirmRoute) return {RelayStatus::kOk};
  if (!wire::is_file_name(stored->route.dir)) return {RelayStatus::kNotFound, "the route names no endpoint"};
  const std::filesystem::path endpoint_dir = dir_ / "endpoints" / stored->route.dir;
  if (request.kind == kSavedRole) return read_saved_role(endpoint_dir, stored->route, request.argument);
  if (request.kind == kClaimsKey) return read_claims_key(endpoint_dir);
  return wake_on_own_node(*own, stored->route);
}

// Returns as soon as one proxy has canceled the statement, so that a proxy node that is down delays only unknown keys.
RelayResponse Relay::cancel_at_other_proxies(const wire::RelayRequest& request) {
  struct Progress {
    Mutex mutex;
    CondVar changed;
    int waiting GUARDED_BY(mutex) = 0;
    bool was_found GUARDED_BY(mutex) = false;
  };
  const auto progress = std::make_shared<Progress>();
  MutexLock lock(progress->mutex);
  for (const state::NodeConfig& peer : nodes_.with_role(state::NodeRole::kProxy)) {
    if (peer.id == nodes_.own()) continue;
    Result<std::thread> thread = start_thread([this, peer, request, shared = progress] {
      const bool was_found = peers_.call(peer, request, kCallTimeout).is_ok();
      const MutexLock result_lock(shared->mutex);
      shared->was_found |= was_found;
      --shared->waiting;
      shared->changed.notify_all();
    });
    if (!thread) continue;
    thread->detach();
    ++progress->waiting;
  }
  while (progress->waiting > 0 && !progress->was_found) progress->changed.wait(lock);
  return {progress->was_found ? RelayStatus::kOk : RelayStatus::kNotFound};
}

}  // namespace helium::relay
