// Manages the connection to one safekeeper: sets it up, hands it to the event loop, and reconnects when it is lost.

#include <fmt/format.h>
#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "common/base/threads/mutex.h"
#include "common/walclient/wal_proposer_impl.h"

namespace helium::walclient {
namespace {

constexpr Backoff kReconnectBackoff{Timeout(20), Timeout(1000)};
// The slower backoff for a member that has promised a later term. Such a member accepts no WAL, so the proposer
// reconnects only to find out whether another compute has won that term.
constexpr Backoff kLeftMemberBackoff{Timeout(20), Timeout(5000)};

}  // namespace

void WalProposer::Impl::run_peer(Peer& peer) {
  Timeout backoff = kReconnectBackoff.first;
  while (true) {
    const auto start_time = Clock::now();
    const Status ended = serve_connection(peer);
    MutexLock lock(mutex_);
    peer.socket.reset();
    const bool was_streaming = std::exchange(peer.streaming, false);
    if (stopping) return;  // We closed the connection, so this is not a safekeeper failure.
    core.on_disconnected(peer.safekeeper.id);
    const bool has_greeted = !peer.last_error;
    peer.promised_later_term =
        has_greeted && core.election() == Proposer::Election::kWon && core.promised_later_term(peer.safekeeper.id);
    const bool is_new_error =
        !peer.promised_later_term && (has_greeted || peer.last_error->message != ended.error().message);
    peer.last_error = ended.error();
    changed.notify_all();
    if (fenced || peer.removed) return;
    // The membership changed. That happens only once per generation, so reconnect without a backoff.
    if (std::exchange(peer.retry_now, false)) continue;
    if (is_new_error || was_streaming) {
      log::info("connection to safekeeper failed; retrying", {{"safekeeper", peer.safekeeper.id},
                                                              {"address", to_string(peer.safekeeper.address)},
                                                              {"timeline", to_string(options.timeline)},
                                                              {"error", ended.error()}});
    }
    if (was_streaming && Clock::now() - start_time > kReconnectBackoff.max) backoff = kReconnectBackoff.first;
    if (peer.promised_later_term && backoff >= kReconnectBackoff.max &&
        std::exchange(peer.warned_term, peer.promised) != peer.promised) {
      log::warn(
          "a safekeeper accepts no WAL until this compute restarts, because it promised a later term that no compute won",
          {{"timeline", to_string(options.timeline)},
           {"safekeeper", peer.safekeeper.id},
           {"term", core.term()},
           {"promised", peer.promised}});
    }
    changed.wait_for(lock, backoff, [&]() REQUIRES(mutex_) { return stopping || fenced || peer.removed; });
    if (stopping || fenced || peer.removed) return;
    backoff = (peer.promised_later_term ? kLeftMemberBackoff : kReconnectBackoff).next(backoff);
  }
}

// Runs one connection until it ends. Always returns an error.
Status WalProposer::Impl::serve_connection(Peer& peer) {
  HELIUM_ASSIGN(PgSocket connected, connect_wal_service(peer.safekeeper.address, options.timeline, kConnectTimeout,
                                                        "proposer", options.token));
  const auto socket = std::make_shared<PgSocket>(std::move(connected));
  {
    const MutexLock lock(mutex_);
    if (stopping) return fail(ErrorCode::kCanceled, "the proposer is stopping");
    peer.socket = socket;
  }
  HELIUM_TRY(start_copy(*socket, "START_WAL_PUSH", kConnectTimeout));
  HELIUM_ASSIGN(const wire::GreetingReply greeting, greet(peer, *socket));
  if (greeting.safekeeper_id != peer.safekeeper.id) {
    return fail(ErrorCode::kInvalid,
                fmt::format("the safekeeper at {} has id {}, expected {}", to_string(peer.safekeeper.address),
                            greeting.safekeeper_id, peer.safekeeper.id));
  }
  {
    const MutexLock lock(mutex_);
    if (system_id == 0) system_id = greeting.system_id;
    if (greeting.system_id != system_id) {
      return fail(ErrorCode::kInvalid, fmt::format("safekeeper {} has system identifier {}, expected {}",
                                                   peer.safekeeper.id, greeting.system_id, system_id));
    }
    timeline_start = greeting.timeline_start_lsn;
    peer.promised = greeting.term;
    peer.last_error.reset();
    core.on_greeting(peer.safekeeper.id,
                     {.term = greeting.term, .filling = greeting.filling, .membership = greeting.membership});
    follow_membership();
    check_fenced();
    changed.notify_all();
  }
  HELIUM_TRY(send_membership(peer, *socket));
  HELIUM_TRY(probe_log_term(peer, *socket));
  HELIUM_TRY(vote(peer, *socket));
  set_send_timeout(socket->fd(), kResponseTimeout);
  HELIUM_TRY(announce(peer, *socket));
  return fail(stream(peer, *socket));
}

Error WalProposer::Impl::stream(Peer& peer, PgSocket& socket) {
  MutexLock lock(mutex_);
  enter_loop(peer);
  while (peer.in_loop) {
    if (stopping || fenced) {
      leave_loop(peer, {ErrorCode::kCanceled, "the proposer is stopping"});
    } else if (core.election() != Proposer::Election::kWon || core.term() != peer.term) {
      leave_loop(peer, {ErrorCode::kUnavailable, "the proposer abandoned the term"});
    } else if (peer.relaying) {
      const Result<Lsn> reached = relay(peer, socket, peer.next, lock);
      if (reached) {
        peer.next = *reached;
      } else {
        // Read pending messages first, because the safekeeper may have sent the reason for the failure.
        receive_acks(peer);
        leave_loop(peer, reached.error());
      }
      peer.relaying = false;
      wake_loop();
    } else {
      thread_wakeup.wait(lock);
    }
  }
  return peer.loop_exit_error;
}

}  // namespace helium::walclient
