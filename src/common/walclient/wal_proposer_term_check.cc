// Confirms that the proposer's term is still the latest one, by repeating the greeting on the open connections.
//
// An acknowledgement cannot show that, because it may have been in the socket's buffer since before another compute's
// election, and it cannot be matched to a request. A safekeeper responds to each greeting exactly once.

#include <algorithm>

#include "common/walclient/wal_proposer_impl.h"
#include "common/wire/quorum.h"

namespace helium::walclient {

Status WalProposer::confirm_term(Timeout timeout) { return impl_->confirm_term(timeout); }

Status WalProposer::Impl::confirm_term(Timeout timeout) {
  MutexLock lock(mutex_);
  CHECK(core.commit_lsn().is_valid() && !term_confirmations);
  ++term_check;
  term_confirmations.emplace();
  send_term_checks(Clock::now());
  const bool has_ended = changed.wait_for(lock, timeout, [&]() REQUIRES(mutex_) {
    return stopping || fenced || is_quorum(*core.newest(), (*term_confirmations)[core.newest()->generation]);
  });
  term_confirmations.reset();
  if (fenced) return fail(fenced_error());
  if (stopping) return fail(ErrorCode::kCanceled, "the proposer was stopped");
  if (has_ended) return {};
  if (std::ranges::any_of(peers, [](const auto& peer) { return !peer->removed && peer->promised_later_term; }))
    return fail(ErrorCode::kFenced, "a safekeeper that the quorum needs has promised a later term");
  return fail(timeout_error());
}

void WalProposer::Impl::send_term_checks(Clock::time_point now) {
  for (const auto& peer : peers) {
    if (!may_send(*peer) || peer->pending_term_check != 0 || peer->finished_term_check == term_check) continue;
    peer->pending_term_check = term_check;
    if (!peer->requested_at) peer->requested_at = now;
    Result<Bytes> unsent = peer->socket->send_copy_data_now(wire::encode(wire::ProposerMessage(make_greeting())), {});
    if (!unsent) {
      peer->socket->shutdown();  // The event loop then reads from the socket and reports the error.
      continue;
    }
    peer->unsent = std::move(*unsent);
    if (!peer->unsent.empty()) update_epoll_events(*peer);
  }
}

bool WalProposer::Impl::take_term_reply(Peer& peer, const PgSocket::Message& message) {
  if (peer.pending_term_check == 0 || message.type != 'd') return false;
  const Result<wire::AcceptorMessage> decoded = wire::decode_acceptor_message(message.payload);
  const auto* reply = decoded ? std::get_if<wire::GreetingReply>(&*decoded) : nullptr;
  if (reply == nullptr) return false;
  peer.requested_at.reset();
  peer.finished_term_check = std::exchange(peer.pending_term_check, 0);
  if (term_confirmations && peer.finished_term_check == term_check && reply->term == core.term() && !reply->filling) {
    (*term_confirmations)[reply->generation].insert(peer.safekeeper.id);
    changed.notify_all();
  }
  return true;
}

}  // namespace helium::walclient
