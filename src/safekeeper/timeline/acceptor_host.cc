#include "safekeeper/timeline/acceptor_host.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/testing/planted_bugs.h"
#include "common/pg/constants.h"

namespace helium::safekeeper {

// -- election ---------------------------------------------------------------------------------------------------------

Result<wire::GreetingReply> AcceptorHost::on_greeting(const wire::Greeting& greeting) {
  const TimelineConstants& constants = context_.constants;
  HELIUM_TRY(state_.check_running());
  if (greeting.timeline != constants.id)
    return fail(ErrorCode::kInvalid, "the proposer's greeting names a different timeline than its connection");
  if (greeting.pg_version != constants.pg_version) {
    return fail(ErrorCode::kInvalid, fmt::format("the compute runs PostgreSQL {}, but timeline {} requires version {}",
                                                 greeting.pg_version, to_string(constants.id), constants.pg_version));
  }
  if (greeting.system_id != 0 && greeting.system_id != constants.system_id) {
    return fail(ErrorCode::kInvalid, fmt::format("the compute's system identifier is {}, but that of timeline {} is {}",
                                                 greeting.system_id, to_string(constants.id), constants.system_id));
  }
  const AcceptorState state = state_.acceptor_state();
  // Reply with our membership, whatever generation the proposer has.
  return wire::GreetingReply{.version = wire::kWalCommitVersion,
                             .generation = state.membership.generation,
                             .safekeeper_id = constants.safekeeper_id,
                             .term = state.term,
                             .pg_version = constants.pg_version,
                             .system_id = constants.system_id,
                             .timeline_start_lsn = state.start_lsn,
                             .filling = state.filling,
                             .membership = state.membership};
}

Result<wire::VoteReply> AcceptorHost::on_vote_request(const wire::VoteRequest& request) {
  Acceptor::VoteDecision decision;
  {
    const MutexLock write_lock(wal_.write_mutex);
    HELIUM_TRY(wal_.begin_write());
    if (!planted(Bug::kVoteBeforeFlush)) wal_.flush_locked();
    const MutexLock control_lock(control_file_.mutex);
    HELIUM_ASSIGN(decision,
                  state_.with_acceptor([&](const Acceptor& acceptor) { return acceptor.on_vote_request(request); }));
    if (!decision.persist) return decision.reply;
    HELIUM_TRY(wal_.storage()->erase_tail());
    if (!planted(Bug::kVoteNotPersisted)) {
      HELIUM_TRY(control_file_.save(*decision.persist, state_.flush_lsn(), wal_.storage()->verify_lsn()));
    }
    state_.install(std::move(*decision.persist));
  }
  context_.metrics.count_vote();
  log::info("vote granted", {{"timeline", to_string(context_.id())},
                             {"term", request.term},
                             {"flush_lsn", decision.reply.flush_lsn},
                             {"history", to_string(decision.reply.history)}});
  listeners_.notify_all();
  return decision.reply;
}

Result<wire::AppendReply> AcceptorHost::on_elected(const wire::Elected& message) {
  Result<wire::AppendReply> reply;
  {
    const MutexLock write_lock(wal_.write_mutex);
    HELIUM_TRY(wal_.begin_write());
    wal_.flush_locked();
    HELIUM_ASSIGN(const Acceptor::ElectedDecision decision,
                  state_.with_acceptor([&](const Acceptor& acceptor) { return acceptor.on_elected(message); }));
    reply = truncate_and_adopt(decision);
  }
  listeners_.notify_all();
  return reply;
}

// Durably truncates the WAL, and only then saves the new term history (rule 4).
Result<wire::AppendReply> AcceptorHost::truncate_and_adopt(const Acceptor::ElectedDecision& decision) {
  const MutexLock control_lock(control_file_.mutex);
  WalStorage& storage = *wal_.storage();
  const TimelineState::Snapshot before = state_.snapshot();
  const Lsn to = decision.truncate_to;
  const Lsn verify_lsn = std::min(storage.verify_lsn(), to);
  if (planted(Bug::kHistoryBeforeTruncation)) HELIUM_TRY(control_file_.save(decision.persist, to, verify_lsn));
  if (to < control_file_.saved().flushed_lsn && !planted(Bug::kFlushLsnNotLowered)) {
    // Lower flushed_lsn in the control file first. Otherwise, after a crash, recovery would find less WAL than the file
    // records, and report damage.
    HELIUM_TRY(control_file_.save(before.acceptor, to, verify_lsn));
  }
  Status status = storage.truncate(to);
  if (status && decision.persist != control_file_.saved().acceptor) {
    status = control_file_.save(decision.persist, to, verify_lsn);
  }
  if (!status) {
    // Some WAL after `to` may already be gone, so stop reporting it.
    state_.install(before.acceptor, to);
    return fail(std::move(status).error());
  }
  const wire::AppendReply reply = state_.install(decision.persist, to);
  if (to < before.flush_lsn) {
    context_.metrics.count_truncation();
    log::info("truncated WAL that diverges from the new term", {{"timeline", to_string(context_.id())},
                                                                {"term", decision.persist.term},
                                                                {"fork_lsn", to},
                                                                {"flush_lsn", before.flush_lsn}});
  }
  return reply;
}

// -- appending and acknowledging --------------------------------------------------------------------------------------

Status AcceptorHost::append(const wire::Append& append) {
  Status written = write(append);
  // A proposer sends an append with a gap to signal that it cannot find the missing WAL anywhere.
  if (written || written.error().code != ErrorCode::kInvalid || append.start_lsn <= state_.flush_lsn()) return written;
  const bool is_in_same_segment =
      pg::wal_segment_number(append.start_lsn) == pg::wal_segment_number(state_.flush_lsn());
  const Result<bool> skipped = skip_expired();
  if (is_in_same_segment && skipped == false) return written;
  return fail(
      ErrorCode::kUnavailable,
      !skipped ? "could not skip expired WAL: " + skipped.error().full_text()
      : *skipped
          ? fmt::format("expired WAL was skipped, and the next append must start at {}", to_string(state_.flush_lsn()))
          : written.error().message + ", and this safekeeper cannot confirm that the missing WAL has expired");
}

Status AcceptorHost::write(const wire::Append& append) {
  const auto start_time = context_.now();
  const MutexLock write_lock(wal_.write_mutex);
  HELIUM_TRY(wal_.begin_write());
  WalStorage& storage = *wal_.storage();
  HELIUM_ASSIGN(const Acceptor::AppendDecision decision, state_.on_append(append, storage.end_of_bytes()));
  bool commit_advanced = false;
  const ByteView new_wal = append.wal.subspan(decision.bytes_to_skip);
  if (!new_wal.empty()) {
    if (storage.unsynced_bytes() + new_wal.size() > kMaxUnsyncedBytes) commit_advanced = wal_.flush_locked();
    const Status written = storage.write(new_wal);
    state_.on_written(storage.record_end());  // Complete records written before an error are valid.
    if (!written) {
      context_.metrics.count_refused_append();
      return written;
    }
    context_.metrics.observe_append(context_.now() - start_time, new_wal.size());
    if (storage.should_prepare_next_segment()) listeners_.request_housekeeping();
  }
  if (storage.unsynced_bytes() == 0 && state_.apply_proposer_commit()) commit_advanced = true;
  if (commit_advanced) listeners_.notify_all();
  return {};
}

wire::AppendReply AcceptorHost::flush() {
  const TimelineState::FlushResult result = wal_.flush();
  if (result.flush_advanced) listeners_.notify_progress();
  if (result.commit_advanced) listeners_.notify_all();
  return result.reply;
}

Result<bool> AcceptorHost::skip_expired() {
  HELIUM_ASSIGN(const bool skipped, evictor_.skip_expired());
  if (skipped) listeners_.notify_all();
  return skipped;
}

// -- fetching missed WAL from a peer ----------------------------------------------------------------------------------

Status AcceptorHost::catch_up(const HostPort& peer, uint32_t generation, uint64_t log_term, const TermHistory& history,
                              Lsn upto_lsn) {
  const TimelineWal::WriterGuard writer(wal_);
  Lsn from;
  {
    const MutexLock write_lock(wal_.write_mutex);
    HELIUM_TRY(wal_.begin_write());
    wal_.flush_locked();
    const auto decision =
        state_.with_acceptor([&](const Acceptor& acceptor) -> std::optional<Result<Acceptor::ElectedDecision>> {
          if (acceptor.log_term() == log_term && acceptor.flush_lsn() >= upto_lsn) return std::nullopt;
          return acceptor.on_catch_up(generation, log_term, history);
        });
    if (!decision.has_value()) return {};  // This member already has the WAL.
    if (!decision->has_value()) return fail(decision->error());
    HELIUM_ASSIGN(const wire::AppendReply adopted, truncate_and_adopt(decision->value()));
    from = adopted.flush_lsn;
  }
  listeners_.notify_all();
  if (from >= upto_lsn) return {};
  const auto consume = [&](Lsn start, ByteView bytes) -> Status {
    return write({.generation = generation,
                  .term = log_term,
                  .reply_requested = false,
                  .start_lsn = start,
                  .commit_lsn = Lsn(),
                  .wal = bytes});
  };
  const Status fetched = context_.environment.read_peer_wal(
      {.peer = peer, .id = context_.id(), .term = log_term, .start = from, .end = upto_lsn}, consume);
  flush();
  listeners_.notify_all();
  if (!fetched && fetched.error().code == ErrorCode::kLsnTooOld) {
    HELIUM_ASSIGN(const bool skipped, skip_expired());
    if (skipped) return catch_up(peer, generation, log_term, history, upto_lsn);
  }
  if (!fetched) return fail(Error(fetched.error()).context(fmt::format("catch up from {}", to_string(peer))));
  log::info("caught up from a peer",
            {{"timeline", to_string(context_.id())}, {"log_term", log_term}, {"lsn", upto_lsn}});
  return {};
}

Status AcceptorHost::catch_up_with(const MemberProgress& donor, const HostPort& peer) {
  const TimelineView view = state_.view();
  TermHistory history = view.history;
  // Two members whose WAL ends in the same term have the same term history, so fetch the peer's history only if its WAL
  // ends in another term than ours.
  if (donor.log_term != view.log_term) {
    // The peer sends its term history as the first message of a WAL stream. Start that stream at the peer's flush_lsn,
    // because the WAL at our own flush_lsn may have expired.
    HELIUM_ASSIGN(history, context_.environment.read_peer_history(peer, context_.id(), donor.flush_lsn));
    if (log_term_at(history, donor.flush_lsn) != donor.log_term) {
      return fail(ErrorCode::kUnavailable,
                  fmt::format("peer {} does not know yet that the start of term {} is committed", to_string(peer),
                              donor.log_term));
    }
  }
  return catch_up(peer, donor.generation, donor.log_term, history, donor.flush_lsn);
}

Status AcceptorHost::check_uncommitted_read(uint64_t term, Lsn end) const {
  HELIUM_TRY(state_.check_running());
  return state_.with_acceptor([&](const Acceptor& acceptor) -> Status {
    if (term != acceptor.state().term && term != acceptor.log_term()) {
      return fail(
          ErrorCode::kFenced,
          fmt::format("term {} is not current: this safekeeper has promised term {}, and its WAL ends in term {}", term,
                      acceptor.state().term, acceptor.log_term()));
    }
    if (end > acceptor.flush_lsn()) {
      return fail(ErrorCode::kLsnInFuture,
                  fmt::format("WAL up to {} is not available: this safekeeper has flushed WAL only up to {}",
                              to_string(end), to_string(acceptor.flush_lsn())));
    }
    return {};
  });
}

// -- membership -------------------------------------------------------------------------------------------------------

template <typename Decide>
Result<wire::MembershipReply> AcceptorHost::change_membership(Decide decide) {
  Acceptor::MembershipDecision decision;
  {
    const MutexLock write_lock(wal_.write_mutex);
    HELIUM_TRY(wal_.begin_write());
    wal_.flush_locked();  // The reply must cover all written WAL.
    const MutexLock control_lock(control_file_.mutex);
    decision = state_.with_acceptor(decide);
    if (!decision.persist) return decision.reply;
    if (decision.persist->term > state_.acceptor_state().term) HELIUM_TRY(wal_.storage()->erase_tail());
    HELIUM_TRY(control_file_.save(*decision.persist, state_.flush_lsn(), wal_.storage()->verify_lsn()));
    state_.install(std::move(*decision.persist));
  }
  listeners_.notify_all();
  return decision.reply;
}

Result<wire::MembershipReply> AcceptorHost::prepare(const wire::PrepareRequest& request) {
  return change_membership([&](const Acceptor& acceptor) { return acceptor.on_prepare(request); });
}

Result<wire::MembershipReply> AcceptorHost::accept(const wire::AcceptRequest& request) {
  const uint32_t old_generation = state_.current_generation();
  auto reply = change_membership([&](const Acceptor& acceptor) { return acceptor.on_accept(request); });
  if (reply && reply->membership.generation > old_generation) {
    log::info("membership changed", {{"timeline", to_string(context_.id())},
                                     {"membership", wire::to_string(reply->membership)},
                                     {"filling", reply->filling}});
  }
  return reply;
}

Result<wire::MembershipReply> AcceptorHost::fill(const wire::FillRequest& request) {
  auto reply = change_membership([&](const Acceptor& acceptor) { return acceptor.on_fill(request); });
  if (reply && !reply->filling) {
    log::info("this safekeeper has the required WAL and counts toward the quorum",
              {{"timeline", to_string(context_.id())},
               {"generation", reply->membership.generation},
               {"term", reply->term},
               {"flush_lsn", reply->flush_lsn}});
  }
  return reply;
}

wire::MembershipReply AcceptorHost::membership() const {
  return state_.with_acceptor([](const Acceptor& acceptor) { return acceptor.membership_reply(); });
}

}  // namespace helium::safekeeper
