#include "common/walclient/proposer.h"

#include <algorithm>
#include <tuple>

#include "common/base/check.h"
#include "common/base/testing/planted_bugs.h"
#include "common/wire/quorum.h"

namespace helium::walclient {
namespace {

// Returns true if a vote or acknowledgement that was sent in membership generation `sent_in` counts toward a quorum of
// `generation`. The two must be equal, unless a test has enabled a deliberate bug.
bool counts_in(uint32_t sent_in, uint32_t generation) {
  return sent_in == generation || (planted(Bug::kOldGenerationAccepted) && sent_in > generation);
}

}  // namespace

// -- acceptor state --------------------------------------------------------------------------------------------------

bool Proposer::on_greeting(uint64_t safekeeper_id, const AcceptorState& state) {
  const bool is_new = on_membership(safekeeper_id, state.term, state.membership);
  Acceptor& acceptor = acceptors_[safekeeper_id];
  if (state.membership.generation == acceptor.generation) {
    acceptor.filling = state.filling;
    acceptor.is_greeted = true;
    acceptor.probe_replied = false;
  }
  return is_new;
}

bool Proposer::on_membership(uint64_t safekeeper_id, uint64_t term, const wire::Membership& membership) {
  if (!wire::is_valid_membership(membership)) return false;
  // Ignore a membership that is older than the one in which WAL was last committed, because no more WAL can be
  // committed in it.
  const bool is_obsolete = commit_lsn_.is_valid() && membership.generation < memberships_.begin()->first;
  const bool is_new = !is_obsolete && memberships_.try_emplace(membership.generation, membership).second;
  Acceptor& acceptor = acceptors_[safekeeper_id];
  acceptor.generation = std::max(acceptor.generation, membership.generation);
  observe_term(safekeeper_id, term);
  update_state();
  return is_new;
}

void Proposer::on_disconnected(uint64_t safekeeper_id) {
  if (const auto found = acceptors_.find(safekeeper_id); found != acceptors_.end()) found->second.is_greeted = false;
}

bool Proposer::is_known(uint64_t safekeeper_id) const {
  return std::ranges::any_of(memberships_,
                             [&](const auto& each) { return wire::is_member(each.second, safekeeper_id); });
}

bool Proposer::has_greeted(uint64_t safekeeper_id) const {
  const auto found = acceptors_.find(safekeeper_id);
  return found != acceptors_.end() && found->second.is_greeted;
}

bool Proposer::may_vote(uint64_t safekeeper_id) const {
  const auto found = acceptors_.find(safekeeper_id);
  return term_ != 0 && found != acceptors_.end() && !found->second.filling &&
         counts_in(found->second.generation, vote_generation_) &&
         wire::is_member(memberships_.at(vote_generation_), safekeeper_id);
}

void Proposer::observe_term(uint64_t safekeeper_id, uint64_t term) {
  if (!is_known(safekeeper_id)) return;
  uint64_t& seen = acceptors_[safekeeper_id].term;
  seen = std::max(seen, term);
}

void Proposer::observe_log_term(uint64_t safekeeper_id, uint64_t log_term) {
  if (was_ever_elected() && log_term > won_ && is_known(safekeeper_id))
    fenced_by_ = std::max(fenced_by_.value_or(0), log_term);
}

bool Proposer::promised_later_term(uint64_t safekeeper_id) const {
  const auto found = acceptors_.find(safekeeper_id);
  return found != acceptors_.end() && found->second.term > term_;
}

bool Proposer::follows_later_start(uint64_t safekeeper_id) const {
  const auto found = acceptors_.find(safekeeper_id);
  return found != acceptors_.end() && found->second.term >= earlier_.owned.end;
}

bool Proposer::is_abandoned(const std::set<uint64_t>& reached) const {
  bool could_continue = false;
  for (const auto& [generation, membership] : memberships_) {
    std::set<uint64_t> reachable, following;
    for (const uint64_t id : reached) {
      if (!counts_in(generation_of(id), generation) || follows_later_start(id)) continue;
      reachable.insert(id);
      if (!promised_later_term(id)) following.insert(id);
    }
    if (is_quorum(membership, following)) return false;
    could_continue = could_continue || is_quorum(membership, reachable);
  }
  return could_continue;
}

std::optional<wire::VoteRequest> Proposer::log_term_probe(uint64_t safekeeper_id) const {
  const auto found = acceptors_.find(safekeeper_id);
  if (!was_ever_elected() || found == acceptors_.end()) return std::nullopt;
  const Acceptor& acceptor = found->second;
  if (!acceptor.is_greeted || acceptor.filling || acceptor.probe_replied || acceptor.term <= won_) return std::nullopt;
  // This safekeeper has promised the term of our own running election. It needs no separate request to reveal the term
  // of its WAL, because it gets that election's vote request.
  if (election_ == Election::kWaiting && acceptor.term == term_) return std::nullopt;
  const auto membership = memberships_.find(acceptor.generation);
  if (membership == memberships_.end() || !wire::is_member(membership->second, safekeeper_id)) return std::nullopt;
  return wire::VoteRequest{.generation = acceptor.generation, .term = wire::kProbeTerm, .proposer = id_};
}

EarlierTerms Proposer::terms() const {
  uint64_t highest = std::max(term_, earlier_.highest);
  for (const auto& [id, acceptor] : acceptors_) {
    if (!follows_later_start(id)) highest = std::max(highest, acceptor.term);
  }
  // `settled` is the highest term whose promises this compute's next proposer may ignore. If this proposer never
  // committed, every competing compute that it saw has had time to win its election, so all known terms are settled. If
  // it did commit, a compute that requested a later term since then may still win, so only terms up to term_ are.
  const uint64_t settled = commit_lsn_.is_valid() ? term_ : highest;
  return {
      .highest = highest, .settled = settled, .won = won_, .was_elected = was_ever_elected(), .owned = earlier_.owned};
}

uint32_t Proposer::generation_of(uint64_t safekeeper_id) const {
  const auto found = acceptors_.find(safekeeper_id);
  return found == acceptors_.end() ? 0 : found->second.generation;
}

// -- election --------------------------------------------------------------------------------------------------------

std::set<uint64_t> Proposer::available_in(uint32_t generation) const {
  std::set<uint64_t> ids;
  for (const auto& [id, acceptor] : acceptors_) {
    if (!acceptor.is_greeted || acceptor.filling || !counts_in(acceptor.generation, generation)) continue;
    if (!competing_term(id) && !(earlier_.was_elected && log_term_probe(id))) ids.insert(id);
  }
  return ids;
}

// Returns the members that may still follow this term in this generation. As far as is known, they have neither
// accepted a later generation nor promised a later term.
std::set<uint64_t> Proposer::followers(const wire::Membership& membership) const {
  std::set<uint64_t> ids;
  for (const wire::Member& member : wire::all_members(membership)) {
    const uint32_t member_generation = generation_of(member.id);
    if (member_generation > membership.generation && !counts_in(member_generation, membership.generation)) continue;
    if (!promised_later_term(member.id)) ids.insert(member.id);
  }
  return ids;
}

// Returns the newest membership that has an available quorum, or null.
const wire::Membership* Proposer::electable() const {
  for (auto each = memberships_.rbegin(); each != memberships_.rend(); ++each) {
    if (is_quorum(each->second, available_in(each->first))) return &each->second;
  }
  return nullptr;
}

std::optional<uint64_t> Proposer::competing_term(uint64_t safekeeper_id) const {
  const auto found = acceptors_.find(safekeeper_id);
  if (follows_later_start(safekeeper_id)) return found->second.term;
  if (!earlier_.was_elected || found == acceptors_.end()) return std::nullopt;
  return found->second.term > std::max(term_, earlier_.settled) ? std::optional(found->second.term) : std::nullopt;
}

std::optional<uint64_t> Proposer::next_term() const {
  if (electable() == nullptr) return std::nullopt;
  uint64_t highest = std::max(term_, earlier_.highest);
  for (const auto& [id, acceptor] : acceptors_) {
    if (is_known(id) && !follows_later_start(id)) highest = std::max(highest, acceptor.term);
  }
  return std::max(highest + 1, earlier_.owned.begin);
}

wire::VoteRequest Proposer::request_votes(uint64_t term) {
  CHECK(election_ != Election::kWon);
  CHECK(term > std::max(term_, earlier_.highest));
  const wire::Membership* membership = electable();
  CHECK(membership != nullptr);
  term_ = term;
  vote_generation_ = membership->generation;
  votes_.clear();
  acked_.clear();
  election_ = Election::kWaiting;
  return vote_request();
}

wire::VoteRequest Proposer::vote_request() const {
  return {.generation = vote_generation_, .term = term_, .proposer = id_};
}

Proposer::Election Proposer::on_vote(uint64_t safekeeper_id, const wire::VoteReply& reply) {
  observe_term(safekeeper_id, reply.term);
  const auto acceptor = acceptors_.find(safekeeper_id);
  // Only a refusal can reveal WAL of a later term, because a member that granted its vote has promised our term.
  if (!reply.granted && acceptor != acceptors_.end()) {
    acceptor->second.probe_replied = true;
    observe_log_term(safekeeper_id, log_term_at(reply.history, reply.flush_lsn));
    if (planted(Bug::kRefusalStopsCompute) && earlier_.was_elected && term_ != 0) fenced_by_ = reply.term;
  }
  const bool is_open = term_ != 0 && election_ == Election::kWaiting;
  // A reply with a term below term_ belongs to an earlier attempt.
  const bool counts = is_open && (reply.granted ? reply.term == term_ : reply.term >= term_) &&
                      counts_in(reply.generation, vote_generation_) &&
                      wire::is_member(memberships_.at(vote_generation_), safekeeper_id);
  if (counts) votes_.try_emplace(safekeeper_id, reply);
  update_state();
  return is_open ? election_ : Election::kWaiting;
}

// Re-evaluates the election. Until the term's start LSN is committed, the election is lost if the members that can
// still accept this term do not form a quorum. Afterwards, a member's promise of a later term is ignored, because the
// compute that requested that term may never have been elected.
void Proposer::update_state() {
  check_later_starts();
  if (!commit_lsn_.is_valid()) return update_election();
  if (!planted(Bug::kPromiseStopsCompute)) return;
  for (const auto& [id, acceptor] : acceptors_) {
    if (acceptor.term > term_) fenced_by_ = std::max(fenced_by_.value_or(0), acceptor.term);
  }
}

void Proposer::check_later_starts() {
  if (newest() == nullptr ||
      std::ranges::none_of(acceptors_, [&](const auto& each) { return follows_later_start(each.first); }))
    return;
  std::set<uint64_t> remaining;
  uint64_t latest = fenced_by_.value_or(0);
  for (const wire::Member& member : wire::all_members(*newest())) {
    if (follows_later_start(member.id))
      latest = std::max(latest, acceptors_.at(member.id).term);
    else
      remaining.insert(member.id);
  }
  if (!is_quorum(*newest(), remaining)) fenced_by_ = latest;
}

// Decides whether the election is won, lost or still open. Members that refused or follow a later term cannot help to
// win it.
void Proposer::update_election() {
  if (term_ == 0 || election_ == Election::kLost) return;
  const wire::Membership& membership = memberships_.at(vote_generation_);
  const std::set<uint64_t> following = followers(membership);
  std::set<uint64_t> granted, possible;
  for (const wire::Member& member : wire::all_members(membership)) {
    const auto vote = votes_.find(member.id);
    if (vote != votes_.end() && vote->second.granted) granted.insert(member.id);
    if (vote != votes_.end() ? vote->second.granted : following.contains(member.id)) possible.insert(member.id);
  }
  if (election_ == Election::kWaiting && is_quorum(membership, granted)) {
    win();
  } else if (election_ == Election::kWaiting &&
             (!is_quorum(membership, possible) || !is_quorum(membership, following))) {
    election_ = Election::kLost;
  }
  // A won election is lost again if no quorum of the membership that voted can still accept this term. Only that
  // membership can commit the term's start LSN, because the members of a later one may never have voted.
  if (election_ == Election::kWon && !is_quorum(membership, following)) election_ = Election::kLost;
  if (election_ == Election::kLost) {
    for (auto& [id, acceptor] : acceptors_) acceptor.is_greeted = false;
  }
}

void Proposer::win() {
  const wire::VoteReply* best = nullptr;
  for (const auto& [id, vote] : votes_) {
    if (!vote.granted) continue;
    // The voter with the most advanced WAL determines where the new term starts. Compare the term of each voter's last
    // WAL first, and then its flush_lsn (rule 1 in docs/internals/invariants.md).
    const auto rank = [](const wire::VoteReply& v) {
      return std::tuple(log_term_at(v.history, v.flush_lsn), v.flush_lsn);
    };
    if (best != nullptr && rank(vote) <= rank(*best)) continue;
    best = &vote;
    donor_ = id;
  }
  start_lsn_ = best->flush_lsn;
  history_ = cut_history(best->history, start_lsn_);
  history_.push_back({term_, start_lsn_});
  election_ = Election::kWon;
  won_ = term_;
  if (planted(Bug::kStartCommittedByVote)) commit_lsn_ = start_lsn_;
}

wire::Elected Proposer::elected_message(uint64_t safekeeper_id) const {
  CHECK(election_ == Election::kWon);
  return {.generation = generation_of(safekeeper_id), .term = term_, .proposer = id_, .history = history_};
}

// -- commit ----------------------------------------------------------------------------------------------------------

bool Proposer::on_ack(uint64_t safekeeper_id, const wire::AppendReply& ack) {
  observe_term(safekeeper_id, ack.term);
  observe_log_term(safekeeper_id, ack.log_term);
  update_state();
  // An acknowledgement counts toward a commit only if the member's promised term is exactly this term, the term of its
  // last WAL is this term too, and it is not a new member that is still copying WAL (rules 5, 2 and 8 in
  // docs/internals/invariants.md).
  if (election_ != Election::kWon || ack.term != term_ || ack.log_term != term_ || ack.filling) return false;
  // An acknowledgement counts only toward a quorum of the membership generation in which it was sent (rule 9 in
  // docs/internals/invariants.md).
  const uint32_t generation = counts_in(ack.generation, vote_generation_) ? vote_generation_ : ack.generation;
  const auto membership = memberships_.find(generation);
  if (membership == memberships_.end() || !wire::is_member(membership->second, safekeeper_id)) return false;
  if (!commit_lsn_.is_valid() && generation != vote_generation_) return false;
  AckedPosition& acked = acked_[safekeeper_id];
  if (generation < acked.generation) return false;
  acked.lsn = generation > acked.generation ? ack.flush_lsn : std::max(acked.lsn, ack.flush_lsn);
  acked.generation = generation;

  std::map<uint64_t, Lsn> reached;
  for (const auto& [id, each] : acked_) {
    if (each.generation == generation) reached.emplace(id, each.lsn);
  }
  const Lsn counted = quorum_lsn(membership->second, reached);
  if (counted <= commit_lsn_) return false;
  commit_lsn_ = counted;
  memberships_.erase(memberships_.begin(), membership);
  return true;
}

std::vector<uint64_t> Proposer::members_with(Lsn upto) const {
  std::vector<uint64_t> members;
  for (const auto& [id, acked] : acked_) {
    if (acked.lsn >= upto) members.push_back(id);
  }
  // The donor is the voter whose WAL determined start_lsn_. It has this term's WAL up to that LSN even before it has
  // acknowledged anything.
  if (upto <= start_lsn_ && std::ranges::find(members, donor_) == members.end()) members.push_back(donor_);
  return members;
}

}  // namespace helium::walclient
