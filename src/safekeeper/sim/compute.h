// Compute simulates a proposer and the WAL that its PostgreSQL writes. Every term starts with a checkpoint record of
// the same length, so that diverging logs often end at the same LSN.
//
// It sends each safekeeper in turn the message that it needs next, assuming that any message may be lost. Not thread
// safe.

#pragma once

#include <map>
#include <memory>
#include <optional>

#include "safekeeper/sim/network.h"
#include "safekeeper/sim/wal_writer.h"
#include "common/walclient/proposer.h"

namespace helium::sim {

class Node;
class World;

class Compute {
 public:
  Compute(World& world, Address address);

  Address address() const { return address_; }
  const walclient::Proposer& proposer() const { return *proposer_; }
  bool is_elected() const { return proposer_->election() == walclient::Proposer::Election::kWon; }
  // Returns true if this compute can make no more progress: another compute has fenced it, or it won a term and lost it
  // again before the start of that term was committed.
  bool is_finished() const { return proposer_->fenced_by().has_value() || (term_registered_ && !is_elected()); }
  // Returns true once the start of its term is committed, so that PostgreSQL is running.
  bool is_running() const { return is_elected() && proposer_->commit_lsn().is_valid(); }
  // Returns true if PostgreSQL is running but cannot commit, because too few running safekeepers still accept its term,
  // while an election for a later term would find a quorum.
  bool is_abandoned() const;
  // Restarts this compute with a new proposer, as after a PostgreSQL crash, a long failing election, or an abandoned
  // term.
  void restart();
  // Launches this compute again under the same start number, as a new process that remembers no earlier term.
  void relaunch();

  // Sends the node the message that it needs next.
  void send_next_message(Node& node);
  void receive(Node& from, const Bytes& message);
  // Writes one record. A size of 0 picks a random length.
  void write(size_t size = 0);
  // Sends a forged message in a term that this compute's token does not allow. The node must refuse it.
  void forge(Node& node, const Compute& successor);

 private:
  void begin_run(const walclient::EarlierTerms& terms);
  void send(Node& node, const wire::ProposerMessage& message);
  void send_wal(Node& node, Lsn from);
  void on(Node& from, const wire::GreetingReply& reply);
  void on(Node& from, const wire::VoteReply& reply);
  void on(Node& from, const wire::AppendReply& reply);
  void on(Node& from, const wire::MembershipUpdateReply& message);
  void on(Node& from, const wire::Refusal& refusal);
  void on_election_won();
  void report_commit();
  void check_fenced_by_winner();
  ProposerId proposer_id() const;

  World& world_;
  const Address address_;
  uint8_t run_number_ = 0;
  std::optional<walclient::Proposer> proposer_;  // The proposer of the current run.
  uint64_t last_won_term_ = 0;
  bool votes_requested_ = false;
  bool term_registered_ = false;  // The term was won and its log is registered with the Oracle.
  Lsn reported_commit_lsn_;
  WalWriter writer_;
  bool wrote_checkpoint_ = false;
  // The next LSN to send to each safekeeper that has adopted our term history.
  std::map<uint64_t, Lsn> send_positions_;
};

}  // namespace helium::sim
