// Implements the election. elect() waits and decides, while each safekeeper's thread sends the greeting, the vote
// request and the Elected message.

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/walclient/wal_proposer_impl.h"
#include "common/wire/quorum.h"
#include "common/wire/term_limits.h"

namespace helium::walclient {
namespace {

constexpr int kElectionAttempts = 20;
// How long to wait for the remaining safekeepers' terms once a quorum has responded. They may have promised a higher
// term to a compute that was killed, and would then refuse all WAL of a lower term that was won without them.
constexpr Timeout kRemainingGreetingsTimeout{100};

}  // namespace

void WalProposer::Impl::start_peers() {
  CHECK(!started);
  started = true;
  system_id = options.system_id;
  start_loop();
  for (const auto& peer : peers) {
    peer->thread = std::thread([this, &peer = *peer] { run_peer(peer); });
  }
}

void WalProposer::Impl::start_vote() {
  core.request_votes(*core.next_term());
  is_requesting_votes = true;
  changed.notify_all();
}

bool WalProposer::Impl::all_greeted_or_failed() const {
  return std::ranges::all_of(peers, [&](const std::unique_ptr<Peer>& peer) REQUIRES(mutex_) {
    return peer->removed || peer->last_error || core.has_greeted(peer->safekeeper.id);
  });
}

Error WalProposer::Impl::fenced_error() const {
  return {ErrorCode::kFenced, fmt::format("another compute took over timeline {} in term {}",
                                          to_string(options.timeline), *core.fenced_by())};
}

Result<WalProposer::Elected> WalProposer::Impl::elect(Timeout timeout) {
  const auto deadline = Clock::now() + timeout;
  MutexLock lock(mutex_);
  start_peers();
  const auto must_give_up = [&]() REQUIRES(mutex_) { return stopping || core.fenced_by(); };
  for (int attempt = 1;;) {
    const bool is_ready = changed.wait_until(lock, deadline, [&]() REQUIRES(mutex_) {
      return must_give_up() || core.next_term().has_value() || permanent_error().has_value();
    });
    if (core.next_term()) {
      changed.wait_until(lock, std::min(deadline, Clock::now() + kRemainingGreetingsTimeout),
                         [&]() REQUIRES(mutex_) { return must_give_up() || all_greeted_or_failed(); });
    }
    if (stopping) return fail(ErrorCode::kCanceled, "the proposer was stopped");
    if (core.fenced_by()) return fail(fenced_error());
    if (!core.next_term()) {
      if (!is_ready) return fail(timeout_error());
      if (const auto error = permanent_error()) return fail(*error);
      continue;  // Too few safekeepers are available for an election again, so go back to waiting.
    }
    start_vote();
    changed.wait_until(lock, deadline, [&]() REQUIRES(mutex_) {
      return must_give_up() || core.election() != Proposer::Election::kWaiting || permanent_error();
    });
    if (stopping) return fail(ErrorCode::kCanceled, "the proposer was stopped");
    if (core.election() == Proposer::Election::kWon) {
      if (auto finished = finish_election(lock, deadline)) return std::move(*finished);
    }
    if (core.fenced_by()) return fail(fenced_error());
    if (core.election() == Proposer::Election::kWaiting) {
      const auto error = permanent_error();
      return fail(error ? *error : timeout_error());
    }
    is_requesting_votes = false;
    wake_all();  // Every peer thread sends a new greeting.
    if (attempt++ == kElectionAttempts) {
      // A compute that was elected before gets a retryable error, because it must stop only if another compute has
      // written WAL in a later term.
      return fail(options.earlier.was_elected ? ErrorCode::kUnavailable : ErrorCode::kFenced,
                  fmt::format("could not win an election for timeline {}: another compute keeps competing",
                              to_string(options.timeline)));
    }
    // Another compute interfered, so back off for a random time.
    const auto pause = std::chrono::milliseconds(5 + random_u64() % 50);
    changed.wait_until(lock, std::min(deadline, Clock::now() + pause), [&]() REQUIRES(mutex_) { return stopping; });
  }
}

std::optional<Result<WalProposer::Elected>> WalProposer::Impl::finish_election(MutexLock& lock,
                                                                               Clock::time_point deadline) {
  const auto is_lost = [&]() REQUIRES(mutex_) { return core.election() == Proposer::Election::kLost; };
  const bool ended = changed.wait_until(lock, deadline, [&]() REQUIRES(mutex_) {
    return stopping || fenced || core.fenced_by() || is_lost() || core.commit_lsn() >= core.start_lsn();
  });
  if (stopping) return fail(ErrorCode::kCanceled, "the proposer was stopped");
  if (core.fenced_by()) return fail(fenced_error());
  if (is_lost()) {
    for (const auto& peer : peers) {
      if (!peer->streaming) continue;
      peer->retry_now = true;
      if (peer->socket) peer->socket->shutdown();
    }
    return std::nullopt;
  }
  if (!ended) return fail(timeout_error());
  const uint64_t donor = core.members_with(core.start_lsn()).front();
  WalProposer::Elected elected{.term = core.term(),
                               .start_lsn = core.start_lsn(),
                               .donor = {},
                               .system_id = system_id,
                               .timeline_start = timeline_start};
  for (const auto& peer : peers) {
    if (peer->safekeeper.id == donor) elected.donor = peer->safekeeper.address;
  }
  log::info("proposer elected", {{"timeline", to_string(options.timeline)},
                                 {"term", elected.term},
                                 {"start_lsn", elected.start_lsn},
                                 {"donor", to_string(elected.donor)}});
  return elected;
}

// Returns an error if so many safekeepers have permanent errors that no quorum is left.
std::optional<Error> WalProposer::Impl::permanent_error() const {
  std::set<uint64_t> usable;
  size_t failed_count = 0;
  const Error* error = nullptr;
  for (const auto& peer : peers) {
    const ErrorCode code = peer->last_error ? peer->last_error->code : ErrorCode::kUnavailable;
    if (code != ErrorCode::kNotFound && code != ErrorCode::kInvalid && code != ErrorCode::kUnsupportedVersion &&
        code != ErrorCode::kCorrupt) {
      usable.insert(peer->safekeeper.id);
      continue;
    }
    ++failed_count;
    error = &*peer->last_error;
  }
  const bool has_quorum = core.newest() ? is_quorum(*core.newest(), usable) : usable.size() >= majority(peers.size());
  if (failed_count == 0 || has_quorum) return std::nullopt;
  return *error;
}

Error WalProposer::Impl::timeout_error() const {
  std::string text = "timed out waiting for a majority of safekeepers:";
  for (const auto& peer : peers) {
    const std::string error = peer_error_text(*peer);
    if (error.empty()) continue;
    text += fmt::format(" safekeeper {} at {}: {};", peer->safekeeper.id, to_string(peer->safekeeper.address), error);
  }
  text.pop_back();
  return {ErrorCode::kTimeout, std::move(text)};
}

std::string WalProposer::Impl::peer_error_text(const Peer& peer) const {
  if (peer.last_error) return peer.last_error->full_text();
  if (const auto claim = core.competing_term(peer.safekeeper.id))
    return fmt::format("it has promised term {} to another compute", *claim);
  return core.has_greeted(peer.safekeeper.id) ? "" : "no response yet";
}

// -- the election messages exchanged with one safekeeper -------------------------------------------------------------

wire::Greeting WalProposer::Impl::make_greeting() const {
  return {.version = wire::kWalCommitVersion,
          .generation = core.newest() ? core.newest()->generation : 0,
          .proposer = id,
          .timeline = options.timeline,
          .pg_version = static_cast<uint32_t>(options.pg_version),
          .system_id = system_id};
}

Result<wire::GreetingReply> WalProposer::Impl::greet(Peer& peer, PgSocket& socket) {
  wire::ProposerMessage greeting;
  {
    const MutexLock lock(mutex_);
    greeting = make_greeting();
  }
  HELIUM_TRY(socket.send_copy_data({wire::encode(greeting)}));
  return receive<wire::GreetingReply>(peer, socket, kConnectTimeout);
}

// Queries the log term of a safekeeper that has promised a later term, to learn whether that term was won.
Status WalProposer::Impl::probe_log_term(Peer& peer, PgSocket& socket) {
  std::optional<wire::VoteRequest> probe;
  {
    const MutexLock lock(mutex_);
    probe = core.log_term_probe(peer.safekeeper.id);
  }
  if (!probe) return {};
  HELIUM_TRY(socket.send_copy_data({wire::encode(wire::ProposerMessage(*probe))}));
  HELIUM_ASSIGN(const auto reply, receive<wire::VoteReply>(peer, socket, kResponseTimeout));
  const MutexLock lock(mutex_);
  peer.promised = reply.term;
  core.on_vote(peer.safekeeper.id, reply);
  check_fenced();
  changed.notify_all();
  return {};
}

// Raises a safekeeper's term in steps, with votes that are not counted. An acceptor refuses a term far above its own,
// which happens after it was offline for very long.
Status WalProposer::Impl::raise_term_in_steps(Peer& peer, PgSocket& socket, wire::VoteRequest step) {
  // With authentication, acceptors allow any increase within the token's range of terms.
  if (!options.earlier.owned.is_all()) return {};
  const uint64_t target = step.term;
  while (peer.promised < target && target - peer.promised > wire::kTermStep) {
    step.term = peer.promised + wire::kTermStep;
    HELIUM_TRY(socket.send_copy_data({wire::encode(wire::ProposerMessage(step))}));
    HELIUM_ASSIGN(const wire::VoteReply reply, receive<wire::VoteReply>(peer, socket, kResponseTimeout));
    if (reply.term < step.term)
      return fail(ErrorCode::kCorrupt, "the safekeeper did not raise its term in response to a vote request");
    peer.promised = reply.term;
  }
  return {};
}

// Requests this safekeeper's vote in each attempted term until one is won. After a lost election it greets again first,
// because a proposer that no longer reaches a quorum must not raise terms.
Status WalProposer::Impl::vote(Peer& peer, PgSocket& socket) {
  const uint64_t safekeeper = peer.safekeeper.id;
  uint64_t voted = 0;
  while (true) {
    wire::ProposerMessage request;
    bool must_greet = false;
    {
      MutexLock lock(mutex_);
      const auto is_won = [&]() REQUIRES(mutex_) { return core.election() == Proposer::Election::kWon; };
      changed.wait(lock, [&]() REQUIRES(mutex_) {
        return stopping || fenced || is_won() || !core.has_greeted(safekeeper) ||
               (is_requesting_votes && core.vote_request().term > voted && core.may_vote(safekeeper));
      });
      if (stopping || fenced) return fail(ErrorCode::kCanceled, "the proposer is stopping");
      if (is_won()) return {};
      must_greet = !core.has_greeted(safekeeper);
      if (!must_greet) {
        request = core.vote_request();
        voted = core.vote_request().term;
      }
    }
    if (must_greet) {
      HELIUM_ASSIGN(const wire::GreetingReply greeting, greet(peer, socket));
      {
        const MutexLock lock(mutex_);
        core.on_greeting(safekeeper,
                         {.term = greeting.term, .filling = greeting.filling, .membership = greeting.membership});
        follow_membership();
        changed.notify_all();
        if (!core.has_greeted(safekeeper))
          return fail(ErrorCode::kUnavailable, "the safekeeper responded with an outdated membership");
      }
      HELIUM_TRY(probe_log_term(peer, socket));
      continue;
    }
    HELIUM_TRY(raise_term_in_steps(peer, socket, std::get<wire::VoteRequest>(request)));
    HELIUM_TRY(socket.send_copy_data({wire::encode(request)}));
    HELIUM_ASSIGN(const wire::VoteReply reply, receive<wire::VoteReply>(peer, socket, kResponseTimeout));
    const MutexLock lock(mutex_);
    peer.promised = reply.term;
    const bool was_won = core.election() == Proposer::Election::kWon;
    core.on_vote(safekeeper, reply);
    // Set the buffer to the term's start LSN as soon as the deciding vote arrives, because senders may read it before
    // elect() wakes up.
    if (!was_won && core.election() == Proposer::Election::kWon) buffer.reset(core.start_lsn());
    peer.flush_lsn = reply.flush_lsn;
    check_fenced();
    changed.notify_all();
  }
}

// Makes the safekeeper adopt the term's history, and prepares to send WAL from the flush_lsn in its reply.
Status WalProposer::Impl::announce(Peer& peer, PgSocket& socket) {
  wire::ProposerMessage message;
  {
    const MutexLock lock(mutex_);
    if (core.election() != Proposer::Election::kWon)
      return fail(ErrorCode::kUnavailable, "the proposer abandoned the term");
    if (core.promised_later_term(peer.safekeeper.id)) {
      return fail(ErrorCode::kUnavailable,
                  fmt::format("it has promised term {}, which no compute won, and accepts no WAL of term {} "
                              "until this compute restarts",
                              peer.promised, core.term()));
    }
    peer.generation = core.generation_of(peer.safekeeper.id);
    message = core.elected_message(peer.safekeeper.id);
  }
  const auto& elected = std::get<wire::Elected>(message);
  HELIUM_TRY(
      raise_term_in_steps(peer, socket, {.generation = elected.generation, .term = elected.term, .proposer = id}));
  HELIUM_TRY(socket.send_copy_data({wire::encode(message)}));
  HELIUM_ASSIGN(const wire::AppendReply reply, receive<wire::AppendReply>(peer, socket, kResponseTimeout));
  const MutexLock lock(mutex_);
  peer.flush_latency = {};
  HELIUM_TRY(on_ack(peer, reply));
  peer.streaming = true;
  peer.relaying = false;
  peer.term = elected.term;
  peer.next = reply.flush_lsn;
  peer.commit_sent = Lsn();
  peer.unsent.clear();
  peer.sent_at = {};
  peer.heartbeat_due = Clock::now() + kHeartbeatInterval;
  return {};
}

}  // namespace helium::walclient
