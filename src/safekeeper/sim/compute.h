// Compute simulates a proposer and the WAL that its PostgreSQL writes. Each term starts with a checkpoint of equal
// length.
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
  const walclient::Proposer& core() const { return *core_; }
  bool is_elected() const { return core_->election() == walclient::Proposer::Election::kWon; }
  // Returns true if it is fenced, or its term was lost before the start was committed.
  bool is_over() const { return core_->fenced_by().has_value() || (begun_ && !is_elected()); }
  // Returns true once the start of its term is committed, so that PostgreSQL is running.
  bool runs() const { return is_elected() && core_->commit_lsn().is_valid(); }
  // Returns true if it runs, but too few running safekeepers follow its term while a later term would have a quorum.
  bool is_abandoned() const;
  // Restarts this compute with a new proposer, as after a PostgreSQL crash, a long failing election, or an abandoned
  // term.
  void begin_anew();

  // Sends the node the message that it needs next.
  void talk_to(Node& node);
  void receive(Node& from, const Bytes& message);
  // Writes one record. A size of 0 picks a random length.
  void write(size_t size = 0);
  // Sends a forged message in a term that it does not own.
  void forge(Node& node, const Compute& successor);

 private:
  void send(Node& node, const wire::ProposerMessage& message);
  void send_wal(Node& node, Lsn from);
  void on(Node& from, const wire::GreetingReply& reply);
  void on(Node& from, const wire::VoteReply& reply);
  void on(Node& from, const wire::AppendReply& reply);
  void on(Node& from, const wire::MembershipTold& told);
  void on(Node& from, const wire::Refusal& refusal);
  void won();
  void note_commit();
  void check_end();
  ProposerId proposer_id() const;

  World& world_;
  const Address address_;
  uint8_t life_ = 0;
  std::optional<walclient::Proposer> core_;  // The proposer of the current run.
  uint64_t last_won_ = 0;
  bool asked_ = false;
  bool begun_ = false;       // The term was won and its log is registered with Truth.
  Lsn told_commit_;
  WalWriter writer_;
  bool wrote_checkpoint_ = false;
  std::map<uint64_t, Lsn> at_;  // Send position of each safekeeper that adopted our history.
};

}  // namespace helium::sim
