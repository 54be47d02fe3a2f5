// Keeps the connections in line with the membership that the safekeepers report. It connects to new members, sends the
// membership to lagging ones, and disconnects from removed ones. The term and WAL streaming continue meanwhile.

#include <algorithm>

#include "common/auth/identity.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/walclient/wal_proposer_impl.h"

namespace helium::walclient {

// Sends the newest membership to a safekeeper that has an older one. The safekeeper refuses it if it has already
// promised a higher generation to a later membership change, and then keeps its old membership.
Status WalProposer::Impl::send_membership(Peer& peer, PgSocket& socket) {
  wire::MembershipUpdate request;
  {
    const MutexLock lock(mutex_);
    if (!core.lags(peer.safekeeper.id)) return {};
    request.membership = *core.newest();
    peer.sent_generation = request.membership.generation;
  }
  HELIUM_TRY(socket.send_copy_data({wire::encode(wire::ProposerMessage(request))}));
  HELIUM_ASSIGN(const auto reply, receive<wire::MembershipUpdateReply>(peer, socket, kResponseTimeout));
  const MutexLock lock(mutex_);
  core.on_greeting(peer.safekeeper.id, {.term = reply.term, .filling = reply.filling, .membership = reply.membership});
  follow_membership();
  check_fenced();
  changed.notify_all();
  return {};
}

void WalProposer::Impl::on_refusal(Peer& peer, const wire::Refusal& refusal) {
  const uint32_t before = core.generation_of(peer.safekeeper.id);
  core.on_membership(peer.safekeeper.id, refusal.term, refusal.membership);
  if (core.generation_of(peer.safekeeper.id) != before) peer.retry_now = true;
  follow_membership();
  changed.notify_all();
}

void WalProposer::Impl::follow_membership() {
  const wire::Membership* newest = core.newest();
  if (newest == nullptr || stopping || fenced) return;
  if (newest->generation > followed_generation) {
    if (followed_generation != 0) {
      log::info("safekeeper membership changed",
                {{"timeline", to_string(options.timeline)}, {"membership", wire::to_string(*newest)}});
    }
    followed_generation = newest->generation;
    for (const wire::Member& member : wire::all_members(*newest)) {
      const auto known = std::ranges::find(peers, member.id, [](const auto& peer) { return peer->safekeeper.id; });
      if (known != peers.end() && !(*known)->removed) continue;
      Peer& peer = add_peer({member.id, {auth::safekeeper_host(member.id, member.host), member.pg_port}});
      peer.thread = std::thread([this, &peer] { run_peer(peer); });
    }
  }
  for (const auto& peer : peers) {
    // Make a lagging safekeeper reconnect, because the membership is sent during connection setup.
    if (!peer->streaming || !core.lags(peer->safekeeper.id) || peer->sent_generation >= newest->generation) continue;
    peer->retry_now = true;
    if (peer->socket) peer->socket->shutdown();
  }
}

// Disconnects from the safekeepers that a membership change has removed. They are no longer needed once WAL has been
// committed under a later generation (version) of the membership.
void WalProposer::Impl::drop_removed() {
  const uint32_t oldest = core.oldest_generation();
  if (oldest == dropped_generation) return;
  dropped_generation = oldest;
  for (const auto& peer : peers) {
    if (core.is_known(peer->safekeeper.id) || peer->removed) continue;
    peer->removed = true;
    if (peer->socket) peer->socket->shutdown();
    log::info("disconnecting from a safekeeper that is no longer a member",
              {{"timeline", to_string(options.timeline)}, {"safekeeper", peer->safekeeper.id}});
  }
  changed.notify_all();
}

}  // namespace helium::walclient
