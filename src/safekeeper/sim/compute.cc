#include "safekeeper/sim/compute.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "common/base/testing/planted_bugs.h"
#include "common/pg/wal/wal_stream.h"
#include "safekeeper/wal/feed_cursor.h"
#include "safekeeper/sim/world.h"

namespace helium::sim {

using walclient::Proposer;

Compute::Compute(World& world, Address address)
    : world_(world), address_(address), proposer_(Proposer(proposer_id(), {.owned = world.terms_of(address)})) {}

ProposerId Compute::proposer_id() const {
  return ProposerId{{static_cast<uint8_t>(address_), static_cast<uint8_t>(address_ >> 8), 1, run_number_}};
}

bool Compute::is_abandoned() const {
  std::set<uint64_t> reached;
  for (uint64_t id = 1; Node* node = world_.node(id); ++id) {
    if (node->timeline()) reached.insert(id);
  }
  return is_running() && proposer_->is_abandoned(reached);
}

// Messages to and from the previous proposer may still arrive.
void Compute::restart() {
  if (proposer_->fenced_by()) return;
  const walclient::EarlierTerms terms = proposer_->terms();
  world_.trace("compute {} restarts: highest term {}, last won term {}", address_, terms.highest, terms.won);
  begin_run(terms);
}

void Compute::relaunch() {
  world_.trace("compute {} is launched again", address_);
  last_won_term_ = 0;
  begin_run({.owned = world_.terms_of(address_)});
}

void Compute::begin_run(const walclient::EarlierTerms& terms) {
  ++run_number_;
  proposer_.emplace(proposer_id(), terms);
  votes_requested_ = term_registered_ = wrote_checkpoint_ = false;
  reported_commit_lsn_ = Lsn();
  send_positions_.clear();
}

void Compute::send(Node& node, const wire::ProposerMessage& message) {
  world_.network.send(address_, static_cast<int>(node.id()),
                      [&node, from = address_, bytes = wire::encode(message)] { node.on_push(from, bytes); });
}

void Compute::send_next_message(Node& node) {
  if (is_finished()) return;
  const uint64_t id = node.id();
  const auto greeting = [&] {
    const wire::Membership* newest = proposer_->newest();
    send(node, wire::Greeting{.version = wire::kWalCommitVersion,
                              .generation = newest ? newest->generation : 0,
                              .proposer = proposer_id(),
                              .timeline = World::timeline_id(),
                              .pg_version = World::kPgVersion,
                              .system_id = World::kSystemId});
  };
  if (proposer_->generation_of(id) == 0 || world_.random.one_in(30)) return greeting();
  if (proposer_->lags(id) && world_.random.chance(50)) return send(node, wire::MembershipUpdate{*proposer_->newest()});
  if (const auto probe = proposer_->log_term_probe(id)) return send(node, *probe);
  if (is_elected()) {
    const auto at = send_positions_.find(id);
    if (at == send_positions_.end() || world_.random.chance(4)) return send(node, proposer_->elected_message(id));
    return send_wal(node, at->second);
  }
  if (proposer_->election() == Proposer::Election::kLost) votes_requested_ = false;
  if (!votes_requested_) {
    if (!proposer_->next_term()) return greeting();
    proposer_->request_votes(*proposer_->next_term());
    votes_requested_ = true;
  }
  if (proposer_->may_vote(id)) return send(node, proposer_->vote_request());
  greeting();
}

void Compute::send_wal(Node& node, Lsn from) {
  const bool is_caught_up = from >= writer_.end();
  wire::Append append{.generation = proposer_->generation_of(node.id()),
                      .term = proposer_->term(),
                      .reply_requested = true,
                      .start_lsn = from,
                      .commit_lsn = proposer_->commit_lsn(),
                      .wal = {}};
  Bytes wal;
  if (!is_caught_up && from >= proposer_->start_lsn() && from < world_.oracle.horizon().retained_from_lsn() &&
      world_.random.chance(50)) {
    // The WAL that the safekeeper needs has expired. Send an append that starts after the safekeeper's end of WAL,
    // which is how a real proposer signals that the missing WAL no longer exists anywhere.
    append.start_lsn = writer_.end();
  } else if (!is_caught_up && from < proposer_->start_lsn()) {
    // This WAL precedes our term, so fetch it from a member that has it.
    std::vector<uint64_t> donors = proposer_->members_with(proposer_->start_lsn());
    std::erase(donors, node.id());
    if (donors.empty()) return;
    Node* donor = world_.node(donors[world_.random.below(donors.size())]);
    const auto donor_timeline = donor != nullptr ? donor->restored_timeline() : nullptr;
    if (!donor_timeline || !world_.network.connected(address_, static_cast<int>(donor->id()))) return;
    const Lsn upto = std::min(proposer_->start_lsn(), from + world_.send_size());
    const Status read = safekeeper::read_uncommitted(*donor_timeline, proposer_->term(), from, upto,
                                                     [&](Lsn, ByteView bytes) -> Status {
                                                       wal.insert(wal.end(), bytes.begin(), bytes.end());
                                                       return {};
                                                     });
    if (!read && read.error().code != ErrorCode::kLsnTooOld) return;
    // If the WAL has expired, send an append that starts after the safekeeper's end of WAL. That gap tells the
    // safekeeper to skip the expired WAL.
    if (!read) append.start_lsn = proposer_->start_lsn();
    append.commit_lsn = Lsn();
  } else if (!is_caught_up) {
    const size_t size = std::min<uint64_t>(writer_.end() - from, world_.send_size());
    const Bytes& log = world_.oracle.log(proposer_->term());
    const auto first = log.begin() + static_cast<ptrdiff_t>(from - World::start_of(world_));
    wal.assign(first, first + static_cast<ptrdiff_t>(size));
  }
  append.wal = wal;
  send_positions_[node.id()] = from + wal.size();
  if (!world_.has_faults() && world_.random.one_in(4)) send_positions_.erase(node.id());
  send(node, append);
}

void Compute::forge(Node& node, const Compute& successor) {
  if (!successor.is_running()) return;
  const uint32_t generation = node.last_reported().membership.generation;
  const uint64_t forged_term = successor.proposer().term() + 1000 * wire::kTermsPerStart;
  if (world_.random.one_in(4)) return send(node, wire::VoteRequest{generation, forged_term, proposer_id()});
  WalWriter writer = successor.writer_;
  const Lsn end = writer.end();
  if (world_.random.one_in(3)) {
    TermHistory history = successor.proposer().history();
    history.push_back({forged_term, end});
    return send(node, wire::Elected{generation, forged_term, proposer_id(), history});
  }
  const Bytes wal = writer.record(50, 66);
  send(node, wire::Append{generation, successor.proposer().term(), false, end, Lsn(), wal});
}

void Compute::receive(Node& from, const Bytes& message) {
  auto decoded = wire::decode_acceptor_message(message);
  CHECK(decoded.has_value());
  const bool was_over = is_finished();
  std::visit([&](const auto& m) { on(from, m); }, *decoded);
  if (!was_over && proposer_->fenced_by()) check_fenced_by_winner();
}

// Checks that a compute is fenced only if another one was elected.
void Compute::check_fenced_by_winner() {
  const uint64_t term = *proposer_->fenced_by();
  world_.trace("compute {} is fenced by term {}", address_, term);
  // With authentication, each compute's token allows a range of terms. A term from the range of a compute that started
  // later may fence this compute even if nobody has won that term.
  if (term >= world_.terms_of(address_).end && world_.is_term_issued(term)) return;
  if (term > last_won_term_ && world_.oracle.has_term(term)) return;
  world_.oracle.report_violation(
      fmt::format("compute {} was fenced by term {}, which no other compute won", address_, term));
}

void Compute::on(Node& from, const wire::GreetingReply& reply) {
  proposer_->on_greeting(from.id(), {.term = reply.term, .filling = reply.filling, .membership = reply.membership});
}

void Compute::on(Node& from, const wire::MembershipUpdateReply& message) {
  proposer_->on_greeting(from.id(),
                         {.term = message.term, .filling = message.filling, .membership = message.membership});
  send_positions_.erase(from.id());
}

void Compute::on(Node& from, const wire::Refusal& refusal) {
  proposer_->on_membership(from.id(), refusal.term, refusal.membership);
  if (refusal.code != ErrorCode::kNoSpace) proposer_->on_disconnected(from.id());
  send_positions_.erase(from.id());
}

void Compute::on(Node& from, const wire::VoteReply& reply) {
  const bool was_elected = is_elected();
  proposer_->on_vote(from.id(), reply);
  if (!was_elected && is_elected()) on_election_won();
}

void Compute::on(Node& from, const wire::AppendReply& reply) {
  const bool is_own_term = term_registered_ && reply.term == proposer_->term();
  proposer_->on_ack(from.id(), reply);
  if (is_own_term) {
    Lsn& at = send_positions_.try_emplace(from.id(), reply.flush_lsn).first->second;
    at = std::min(std::max(at, reply.flush_lsn), writer_.end());
    if (world_.random.one_in(20)) at = reply.flush_lsn;  // Resend, as after a reconnect.
  }
  report_commit();
}

void Compute::on_election_won() {
  ++world_.stats.elections;
  CHECK(world_.terms_of(address_).contains(proposer_->term()));
  term_registered_ = true;
  last_won_term_ = proposer_->term();
  const Vote* vote = world_.vote_of(proposer_->donor(), proposer_->term(), proposer_id());
  world_.trace("compute {} wins term {}: starts at {}, with the log of node {}, history {}", address_,
               proposer_->term(), to_string(proposer_->start_lsn()), proposer_->donor(),
               to_string(proposer_->history()));
  CHECK(vote != nullptr);
  if (proposer_->start_lsn() - World::start_of(world_) > vote->log.size()) {
    return world_.oracle.report_violation(fmt::format(
        "node {} voted twice in term {}, the second time with a shorter log", proposer_->donor(), proposer_->term()));
  }
  Bytes log(vote->log.begin(),
            vote->log.begin() + static_cast<ptrdiff_t>(proposer_->start_lsn() - World::start_of(world_)));
  // Find the start of the last record, which the pageserver supplies in production.
  pg::WalStreamDecoder decoder(World::start_of(world_));
  decoder.feed(log);
  for (auto record = decoder.next(); record && *record;) record = decoder.next();
  writer_ = WalWriter(proposer_->start_lsn(), decoder.last_record_start(), World::kSystemId, World::kPgVersion);
  world_.oracle.on_term_won(proposer_->term(), vote->log_term, std::move(log));
  report_commit();
}

void Compute::report_commit() {
  if (!term_registered_ || proposer_->commit_lsn() <= reported_commit_lsn_) return;
  reported_commit_lsn_ = proposer_->commit_lsn();
  world_.oracle.on_committed(fmt::format("the proposer of term {}", proposer_->term()), proposer_->term(),
                             reported_commit_lsn_, /*may_come_from_skip=*/false);
}

void Compute::write(size_t size) {
  if (!is_running() || is_finished()) return;
  Bytes wal;
  if (!wrote_checkpoint_) {
    wrote_checkpoint_ = true;
    // Each term starts with a checkpoint record of the same length, and sometimes with the same bytes. Diverging logs
    // can therefore look alike, so that only their term histories tell them apart.
    wal = writer_.checkpoint(world_.random.chance(50) ? address_ : 1);
  } else {
    if (size == 0) size = world_.random.between(1, world_.random.one_in(20) ? world_.max_record_bytes : 300);
    wal = writer_.record(size, static_cast<uint8_t>(world_.random.between(1, 255)));
  }
  world_.oracle.on_record_written(proposer_->term(), wal);
  CHECK(world_.oracle.end_of(proposer_->term()) == writer_.end());
}

}  // namespace helium::sim
