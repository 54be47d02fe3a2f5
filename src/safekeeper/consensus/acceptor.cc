#include "safekeeper/consensus/acceptor.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "common/base/testing/planted_bugs.h"
#include "common/wire/quorum.h"
#include "common/wire/term_limits.h"

namespace helium::safekeeper {
namespace {

// Rejects a message that would raise this safekeeper's promised term by more than `step`. The promised term can never
// be lowered, so one bad message could otherwise use up all terms. A filling member (a new one that is still fetching
// WAL) may jump to any term, because no quorum relies on it.
Status check_term_step(const AcceptorState& state, uint64_t step, uint64_t term) {
  if (term <= state.term || term - state.term <= step || state.filling) return {};
  return fail(
      ErrorCode::kInvalid,
      fmt::format(
          "term {} is too high: this safekeeper has promised term {}, and one message may raise that by at most {}",
          term, state.term, step));
}

}  // namespace

Acceptor::Acceptor(uint64_t safekeeper_id, AcceptorState durable, Lsn flush_lsn, uint64_t term_step)
    : safekeeper_id_(safekeeper_id),
      state_(std::move(durable)),
      flush_lsn_(flush_lsn),
      written_lsn_(flush_lsn),
      term_step_(term_step) {
  check_invariants();
}

wire::AppendReply Acceptor::make_append_reply() const {
  return {.generation = state_.membership.generation,
          .term = planted(Bug::kVoteBeforeFlush) ? log_term() : state_.term,
          .log_term = log_term(),
          .flush_lsn = flush_lsn_,
          .commit_lsn = state_.commit_lsn,
          .filling = state_.filling};
}

// -- membership -------------------------------------------------------------------------------------------------------

wire::MembershipReply Acceptor::membership_reply(const AcceptorState& state) const {
  return {.safekeeper_id = safekeeper_id_,
          .membership = state.membership,
          .promised_generation = state.promised_generation,
          .changer = state.changer,
          .filling = state.filling,
          .term = state.term,
          .log_term = log_term_at(state.history, flush_lsn_),
          .flush_lsn = flush_lsn_,
          .commit_lsn = state.commit_lsn,
          .history = cut_history(state.history, flush_lsn_)};
}

Acceptor::MembershipDecision Acceptor::on_prepare(const wire::PrepareRequest& request) const {
  if (request.generation <= state_.promised_generation || request.generation <= state_.membership.generation) {
    return {.persist = std::nullopt, .reply = membership_reply()};
  }
  MembershipDecision decision{.persist = state_, .reply = {}};
  decision.persist->promised_generation = request.generation;
  decision.persist->changer = request.changer;
  decision.reply = membership_reply(*decision.persist);
  return decision;
}

Acceptor::MembershipDecision Acceptor::on_accept(const wire::AcceptRequest& request) const {
  const wire::Membership& next = request.membership;
  const bool is_outdated =
      next.generation <= state_.membership.generation || next.generation < state_.promised_generation;
  // Refuse the request if this safekeeper has promised its generation number to another changer (a run of a membership
  // change). A majority promises each generation to at most one changer, and only that changer may propose a membership
  // for it.
  const bool is_promised_to_other_changer =
      next.generation == state_.promised_generation && request.changer.is_valid() && state_.changer != request.changer;
  if (is_outdated || is_promised_to_other_changer || !wire::is_valid_membership(next)) {
    return {.persist = std::nullopt, .reply = membership_reply()};
  }
  MembershipDecision decision{.persist = state_, .reply = {}};
  AcceptorState& new_state = *decision.persist;
  new_state.membership = next;
  if (next.generation > new_state.promised_generation) new_state.changer = request.changer;
  new_state.promised_generation = next.generation;
  // The earlier vote for `term` becomes void. The term may already have a winner in the old generation, so granting it
  // again in the new generation could give it a second one.
  new_state.voted_for = {};
  // If the change adds this safekeeper, it must fetch WAL (the filling state) before it counts toward a quorum. That
  // holds even if it was a member earlier, because WAL may have been committed without it since.
  if (next.is_joint() && !wire::is_in(next.members, safekeeper_id_)) {
    new_state.filling = !planted(Bug::kNewMemberVotesEmpty);
  }
  decision.reply = membership_reply(new_state);
  return decision;
}

Acceptor::MembershipDecision Acceptor::on_fill(const wire::FillRequest& request) const {
  const bool has_required_wal = std::pair(log_term(), flush_lsn_) >= std::pair(request.log_term, request.flush_lsn);
  const bool is_term_too_high = request.term > wire::kTermMax || !check_term_step(state_, term_step_, request.term);
  if (request.generation != state_.membership.generation || !check_member() || !has_required_wal || is_term_too_high ||
      (!state_.filling && state_.term >= request.term)) {
    return {.persist = std::nullopt, .reply = membership_reply()};
  }
  MembershipDecision decision{.persist = state_, .reply = {}};
  decision.persist->filling = false;
  if (request.term > state_.term) {
    // Raise the promised term without recording a vote for any proposer. This member then refuses to vote in every term
    // up to and including request.term.
    decision.persist->term = request.term;
    decision.persist->voted_for = {};
  }
  decision.reply = membership_reply(*decision.persist);
  return decision;
}

Status Acceptor::check_generation(uint32_t generation) const {
  if (generation == state_.membership.generation) return {};
  if (planted(Bug::kOldGenerationAccepted) && generation < state_.membership.generation) return {};
  return fail(ErrorCode::kUnavailable, fmt::format("membership generation {} is not current: this safekeeper has {}",
                                                   generation, wire::to_string(state_.membership)));
}

Status Acceptor::check_member() const {
  if (wire::is_member(state_.membership, safekeeper_id_)) return {};
  return fail(ErrorCode::kInvalid, fmt::format("safekeeper {} is no longer a member of the timeline ({})",
                                               safekeeper_id_, wire::to_string(state_.membership)));
}

// -- election ---------------------------------------------------------------------------------------------------------

Result<Acceptor::VoteDecision> Acceptor::on_vote_request(const wire::VoteRequest& request) const {
  HELIUM_TRY(check_generation(request.generation));
  HELIUM_TRY(check_member());
  if (state_.filling) {
    return fail(ErrorCode::kUnavailable,
                "this safekeeper is a new member and cannot vote until it has fetched the timeline's WAL");
  }
  HELIUM_TRY(check_term_step(state_, term_step_, request.term));
  CHECK(written_lsn_ == flush_lsn_ || planted(Bug::kVoteBeforeFlush));

  VoteDecision decision;
  if (request.term > state_.term) {
    decision.persist = state_;  // This is the promise: lower terms are refused from now on.
    decision.persist->term = request.term;
    decision.persist->voted_for = request.proposer;
  }
  const AcceptorState& new_state = decision.persist ? *decision.persist : state_;
  decision.reply = {.generation = state_.membership.generation,
                    .term = new_state.term,
                    // A repeated request of the same proposer is granted again. Other proposers are refused.
                    .granted = request.term == new_state.term &&
                               (request.proposer == new_state.voted_for || planted(Bug::kTermGrantedTwice)),
                    .flush_lsn = flush_lsn_,
                    .commit_lsn = state_.commit_lsn,
                    .history = cut_history(state_.history, flush_lsn_)};
  if (planted(Bug::kVotesWithAdoptedTerm)) {
    decision.reply.history = state_.history;
    for (TermSwitch& entry : decision.reply.history) entry.lsn = std::min(entry.lsn, flush_lsn_);
  }
  CHECK(!decision.persist || decision.reply.granted);
  return decision;
}

Result<Acceptor::ElectedDecision> Acceptor::on_elected(const wire::Elected& message) const {
  HELIUM_TRY(check_generation(message.generation));
  HELIUM_TRY(check_member());
  if (message.term < state_.term) {
    return fail(ErrorCode::kFenced,
                fmt::format("term {} is outdated: this safekeeper has promised term {}", message.term, state_.term));
  }
  return decide_adoption(message);
}

Result<Acceptor::ElectedDecision> Acceptor::decide_adoption(const wire::Elected& message) const {
  if (message.history.empty() || message.history.back().term != message.term || !is_valid_history(message.history) ||
      message.history.front().lsn < state_.start_lsn) {
    return fail(ErrorCode::kInvalid,
                fmt::format("term history '{}' is not valid for term {} on a timeline that starts at {}",
                            to_string(message.history), message.term, to_string(state_.start_lsn)));
  }
  HELIUM_TRY(check_term_step(state_, term_step_, message.term));
  const std::optional<Lsn> fork = fork_point(state_.history, flush_lsn_, message.history);
  if (!fork && !state_.filling) {
    return fail(
        ErrorCode::kCorrupt,
        fmt::format(
            "could not compare WAL with term {}: its trimmed history '{}' does not overlap the local history '{}', whose WAL ends at {}",
            message.term, to_string(message.history), to_string(state_.history), to_string(flush_lsn_)));
  }
  ElectedDecision decision;
  // `fork` is the LSN at which the local log diverges from the proposer's. It can be unknown here only for a filling
  // member (a new one that is still fetching WAL). That member keeps its committed WAL and fetches the rest again,
  // which is safe because no quorum relies on it.
  decision.truncate_to = fork.value_or(state_.commit_lsn);
  if (decision.truncate_to < state_.commit_lsn) {
    return fail(
        ErrorCode::kCorrupt,
        fmt::format(
            "term {} would truncate committed WAL: commit_lsn is {}, but its history '{}' diverges from the local history '{}' at {}",
            message.term, to_string(state_.commit_lsn), to_string(message.history), to_string(state_.history),
            to_string(decision.truncate_to)));
  }
  decision.persist = state_;
  if (message.term > state_.term) {
    decision.persist.term = message.term;
    decision.persist.voted_for = message.proposer;
  }
  decision.persist.history = message.history;
  return decision;
}

Result<Acceptor::ElectedDecision> Acceptor::on_catch_up(uint32_t generation, uint64_t log_term,
                                                        const TermHistory& history) const {
  if (log_term < log_term_at(state_.history, flush_lsn_)) {
    return fail(ErrorCode::kInvalid,
                fmt::format("cannot catch up to log term {}, which is older than the local log term {}", log_term,
                            this->log_term()));
  }
  HELIUM_TRY(check_generation(generation));
  HELIUM_TRY(check_member());
  if (log_term < state_.term && !state_.filling) {
    return fail(ErrorCode::kFenced,
                fmt::format("term {} is outdated: this safekeeper has promised term {}", log_term, state_.term));
  }
  // The peer's term history may end with terms in which the peer has no WAL yet. Remove those terms from our copy.
  TermHistory log_history = history;
  while (!log_history.empty() && log_history.back().term > log_term) log_history.pop_back();
  auto decision =
      decide_adoption({.generation = generation, .term = log_term, .proposer = {}, .history = std::move(log_history)});
  if (decision && planted(Bug::kCatchUpKeepsTail)) decision->truncate_to = flush_lsn_;
  return decision;
}

std::optional<MemberProgress> Acceptor::choose_donor(std::span<const MemberProgress> peers) const {
  if (state_.filling || !check_member()) return std::nullopt;
  std::optional<MemberProgress> best;
  auto best_position = std::pair(log_term(), flush_lsn_);
  for (const MemberProgress& peer : peers) {
    if (peer.generation != state_.membership.generation || peer.filling || peer.log_term < state_.term) continue;
    if (std::pair(peer.log_term, peer.flush_lsn) <= best_position) continue;
    best_position = {peer.log_term, peer.flush_lsn};
    best = peer;
  }
  return best;
}

std::optional<AcceptorState> Acceptor::trim_history(std::span<const MemberProgress> peers,
                                                    Lsn remote_consistent_lsn) const {
  const uint64_t own_log_term = log_term();
  if (state_.history.size() < 2 || state_.filling || state_.term != own_log_term) return std::nullopt;
  for (const wire::Member& member : wire::all_members(state_.membership)) {
    if (member.id == safekeeper_id_ || planted(Bug::kTrimsHistoryBeforePeers)) continue;
    const auto peer = std::ranges::find(peers, member.id, &MemberProgress::safekeeper_id);
    if (peer == peers.end() || peer->generation != state_.membership.generation || peer->filling) return std::nullopt;
    if (peer->log_term != own_log_term || peer->term != own_log_term) return std::nullopt;
  }
  // Keep the history from the last term that starts before remote_consistent_lsn. The pageserver has WAL of that term,
  // so it can still match the trimmed history against its own.
  auto first = state_.history.begin();
  while (first + 1 != state_.history.end() &&
         ((first + 1)->lsn < remote_consistent_lsn || planted(Bug::kTrimsHistoryBeforeReaders)))
    ++first;
  if (first == state_.history.begin()) return std::nullopt;
  AcceptorState trimmed = state_;
  trimmed.history.assign(first, state_.history.end());
  return trimmed;
}

void Acceptor::install(AcceptorState persisted, Lsn truncated_to) {
  CHECK(truncated_to <= flush_lsn_);
  install(std::move(persisted));
  flush_lsn_ = truncated_to;
  written_lsn_ = truncated_to;
  check_invariants();
}

void Acceptor::install(AcceptorState persisted) {
  CHECK(persisted.term >= state_.term);
  // Keep a commit_lsn that advanced while `persisted` was being written, because readers may have received it.
  persisted.commit_lsn = std::max(persisted.commit_lsn, state_.commit_lsn);
  state_ = std::move(persisted);
  check_invariants();
}

Result<Acceptor::AppendDecision> Acceptor::on_append(const wire::Append& append, Lsn end_of_bytes) const {
  HELIUM_TRY(check_generation(append.generation));
  CHECK(end_of_bytes >= written_lsn_);
  if (append.term < state_.term && !state_.filling) {
    return fail(ErrorCode::kFenced,
                fmt::format("term {} is outdated: this safekeeper has promised term {}", append.term, state_.term));
  }
  if (append.term > state_.term || state_.history.empty() || state_.history.back().term != append.term) {
    return fail(ErrorCode::kInvalid, fmt::format("received WAL of term {} before that term's history", append.term));
  }
  if (append.start_lsn > end_of_bytes) {
    return fail(ErrorCode::kInvalid, fmt::format("append at {} leaves a gap after {}", to_string(append.start_lsn),
                                                 to_string(end_of_bytes)));
  }
  // Skip the part of the append that is already stored. All WAL of a term comes from one proposer, so the stored bytes
  // are the same as the resent ones.
  return AppendDecision{.bytes_to_skip = std::min<uint64_t>(end_of_bytes - append.start_lsn, append.wal.size())};
}

bool Acceptor::may_skip_to(Lsn lsn, uint64_t witness_term) const {
  const bool accepts_appends = !state_.history.empty() && (state_.history.back().term == state_.term || state_.filling);
  return accepts_appends && lsn > written_lsn_ &&
         (passes_through(state_.history, lsn, witness_term) || planted(Bug::kSkipsInAnyTerm));
}

void Acceptor::on_written(Lsn record_end) {
  CHECK(record_end >= written_lsn_);
  written_lsn_ = record_end;
}

void Acceptor::on_flushed(Lsn record_end) {
  CHECK(record_end <= written_lsn_);
  flush_lsn_ = std::max(flush_lsn_, record_end);
}

bool Acceptor::on_commit(uint64_t term, Lsn commit_lsn) {
  if (term != log_term()) return false;
  return advance_commit_lsn(std::min(commit_lsn, flush_lsn_));
}

bool Acceptor::on_peer_progress(std::span<const MemberProgress> peers) {
  const uint64_t own_log_term = log_term();
  // Log term 0 means that this member has no WAL of any known term, so there is nothing to commit.
  if (own_log_term == 0) return false;
  std::map<uint64_t, Lsn> flush_lsn_by_member;
  const wire::Membership& membership = state_.membership;
  if (!state_.filling && counts_without_proposer(state_.term, own_log_term))
    flush_lsn_by_member.emplace(safekeeper_id_, flush_lsn_);
  Lsn reported_commit_lsn;
  for (const MemberProgress& peer : peers) {
    if (planted(Bug::kCommitOfAnyTerm)) reported_commit_lsn = std::max(reported_commit_lsn, peer.commit_lsn);
    if ((peer.log_term != own_log_term && !planted(Bug::kPeersOfAnyTerm)) || peer.generation != membership.generation)
      continue;
    if (!peer.filling && counts_without_proposer(peer.term, peer.log_term)) {
      flush_lsn_by_member.emplace(peer.safekeeper_id, peer.flush_lsn);
    }
    reported_commit_lsn = std::max(reported_commit_lsn, peer.commit_lsn);
  }
  const Lsn quorum_flush_lsn = quorum_lsn(membership, flush_lsn_by_member);
  return advance_commit_lsn(std::min(std::max(quorum_flush_lsn, reported_commit_lsn), flush_lsn_));
}

bool Acceptor::advance_commit_lsn(Lsn lsn) {
  if (lsn <= state_.commit_lsn) return false;
  state_.commit_lsn = lsn;
  check_invariants();
  return true;
}

void Acceptor::check_invariants() const {
  CHECK(state_.start_lsn <= state_.commit_lsn);
  CHECK(state_.commit_lsn <= flush_lsn_);
  CHECK(flush_lsn_ <= written_lsn_);
  CHECK(state_.history.empty() || state_.history.back().term <= state_.term);
}

}  // namespace helium::safekeeper
