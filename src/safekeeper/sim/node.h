// Node simulates the machine of one safekeeper: a SimDisk and, while the power is on, the production Safekeeper.
//
// Each call stands for a message or an event. A power failure during a call ends the process. After each call the
// checkers verify the state that the node reports, and after each start they verify that it lost nothing. Not thread
// safe.

#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>

#include "safekeeper/consensus/control_file.h"
#include "safekeeper/wal/feed_cursor.h"
#include "safekeeper/safekeeper.h"
#include "safekeeper/sim/sim_disk.h"
#include "common/walclient/membership_change.h"
#include "common/wire/wal_commit.h"

namespace helium::sim {

class World;

class Node {
 public:
  Node(World& world, uint64_t id);
  ~Node();

  uint64_t id() const { return id_; }
  SimDisk& disk() { return disk_; }
  bool is_up() const { return safekeeper_ != nullptr; }
  uint64_t run_number() const { return run_number_; }  // Incremented at each start.
  // Returns null if the node is down, does not have the timeline, or refuses to open it.
  std::shared_ptr<safekeeper::Timeline> timeline();
  // Like timeline(), but for callers that will read the timeline's WAL. After skipping expired WAL, a timeline may have
  // no segment file, and the first read would write one. This call writes that file first, so that a simulated power
  // failure during the write crashes this node and not the caller.
  std::shared_ptr<safekeeper::Timeline> restored_timeline();
  // Returns true if the node's stored state is damaged or gone, so that it must never count toward a quorum again.
  bool is_lost() const { return lost_; }
  // Returns true if the timeline was or may have been deleted here, so that it cannot be created again.
  bool may_have_tombstone() const { return may_be_deleted_; }
  // Returns the timeline state that the node last reported, even while the node is down.
  const safekeeper::TimelineView& last_reported() const { return last_reported_; }
  // Returns true if the node has all the state required to count toward a quorum.
  bool is_healthy() const { return !lost_ && created_ && !may_be_deleted_ && !last_reported_.filling; }
  bool is_busy();  // Randomly true for the node with the slow disk, which delays its next message.

  // -- events ---------------------------------------------------------------------------------------------------------
  void start();
  void power_off();
  void kill();                                          // Kills the process. The page cache survives.
  void stop();                                          // Shuts down cleanly.
  void create(const safekeeper::ControlFile& initial);  // Creates the timeline, as the control plane would.
  void lose_disk();
  // Flips a bit in data whose damage recovery must detect. Returns false if there is no such data or the node is up.
  bool damage();

  // -- messages -------------------------------------------------------------------------------------------------------
  void on_push(int from, const Bytes& message);
  void flush();  // Syncs the appended WAL, and then sends all pending acknowledgements.
  bool has_pending_acks() const { return !pending_acks_.empty(); }
  void on_peer(const safekeeper::MemberProgress& progress, Lsn remote_consistent_lsn);
  std::optional<safekeeper::MemberProgress> progress();
  void housekeep();
  void catch_up(Node& peer);
  void follow();  // Catches up from the most advanced known peer.
  // on_change() handles one request of a membership change, and calls `respond` if the node sends a response.
  using Response = std::function<void(walclient::MembershipChange& changer)>;
  void on_change(const walclient::MembershipChange::Message& message, const std::function<void(Response)>& respond);

 private:
  struct PushHandler;
  template <typename Work>
  void run_checked(Work work);
  void on_power_cut();
  void check_recovered(const Status& opened);
  void check_reported();
  // Returns the node's WAL up to `end`, including unsynced bytes. Expired WAL that the node no longer has is taken from
  // the Oracle's copy of all committed WAL.
  Bytes wal(Lsn end) const;
  void check_served(safekeeper::Timeline& timeline);
  Result<TermHistory> read_history(const HostPort& from);
  Status read_from_peer(const safekeeper::Environment::PeerWalRequest& request,
                        const safekeeper::Environment::WalConsumer& consume);
  void reply(int to, const wire::AcceptorMessage& message);
  void refuse(int to, const Error& error);
  // `offered_term` is the term whose log the refused message told this node to adopt, if it did so.
  void check_refusal_is_allowed(std::optional<uint64_t> offered_term, const Error& error);
  void record_catch_up(uint64_t donor, uint64_t log_term, const Status& done);
  void expect_truncation(const TermHistory& next);
  Result<wire::MembershipReply> apply_change(safekeeper::Timeline& timeline,
                                             const walclient::MembershipChange::Message& message);

  World& world_;
  const uint64_t id_;
  SimDisk disk_;
  std::unique_ptr<safekeeper::Safekeeper> safekeeper_;
  uint64_t run_number_ = 0;
  bool created_ = false;
  bool may_be_deleted_ = false, deleted_ = false;
  bool lost_ = false;
  bool has_blank_disk_ = false;  // The node lost its disk and has reported no state since.
  bool damaged_ = false;
  safekeeper::TimelineView last_reported_;
  std::optional<Lsn> pending_truncation_;  // Target of a truncation in progress.
  std::set<int> pending_acks_;
};

}  // namespace helium::sim
