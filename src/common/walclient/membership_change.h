// MembershipChange makes the decisions of a changer, the process that replaces one of a timeline's safekeepers with
// another.
//
// It does no I/O and uses no clock or threads. The caller repeats these steps until state() is kDone or kFailed:
// - Send all of requests().
// - Pass in the responses. They may be reordered, lost, delayed or duplicated.
// - Call advance() when all responses have arrived or some time has passed.
// - Sleep for a short random time.
//
// All persistent state is at the acceptors (the safekeepers). A changer may die at any point, and another one with its
// own id continues from there. Two concurrent changers are safe.
//
// The membership goes from stable to joint (old and new members) to stable. Each step is a ballot: a quorum promises
// the generation number (prepare), and then a quorum accepts the next membership. The new member's timeline is created
// after the promise and before any other safekeeper learns of the joint membership. So if the joint membership is known
// and the new member has no state, it has lost that state.
// docs/protocols/membership.md has the protocol, a proof sketch and the state after each crash.

#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "common/wire/membership.h"

namespace helium::walclient {

class MembershipChange {
 public:
  struct Config {
    ChangerId id;
    uint64_t remove = 0;  // Id of the member to remove, or 0 to only add one.
    wire::Member add;     // The member to add.
    // Make no new change. Revert an unfinished one to the old members, and update members that missed the last one.
    bool abort = false;
    std::vector<wire::Member> known;  // The safekeepers to contact first. Others are learned from responses.
  };
  explicit MembershipChange(Config config);

  // -- the requests and responses of one round ------------------------------------------------------------------------
  struct GetState {};  // Requests the acceptor's current state.
  // Creates the timeline on the new member with this joint membership. The member starts out filling, which means that
  // it copies WAL and does not count toward quorums yet. If the timeline exists, the message acts as an AcceptRequest.
  struct Create {
    wire::AcceptRequest request;
  };
  // Makes a new member fetch WAL of `log_term` from another safekeeper, the donor. This is unnecessary while a compute
  // sends it WAL, and the member may refuse.
  struct CatchUp {
    wire::Member donor;
    uint32_t generation = 0;
    uint64_t log_term = 0;
    TermHistory history;
    Lsn upto_lsn;
  };
  // Deletes the timeline at a safekeeper that is not a member in `generation`. A safekeeper that has accepted a later
  // generation refuses, because it may be a member again.
  struct Delete {
    uint32_t generation = 0;
  };
  using Message =
      std::variant<GetState, wire::PrepareRequest, wire::AcceptRequest, Create, wire::FillRequest, CatchUp, Delete>;
  struct Request {
    wire::Member to;
    Message message;
  };
  std::vector<Request> requests() const;

  void on_reply(uint64_t from, const wire::MembershipReply& reply);  // Handles the reply to any request.
  void on_missing(uint64_t from);                                    // That safekeeper does not have the timeline.
  void on_deleted(uint64_t from);                                    // A Delete succeeded.
  void advance();

  enum class State { kDiscovering, kPreparing, kCreating, kAccepting, kFilling, kCleaning, kDone, kFailed };
  State state() const { return state_; }
  bool is_finished() const { return state_ == State::kDone || state_ == State::kFailed; }
  const std::string& error() const { return error_; }  // In kFailed, the problem and how to fix it.
  // Returns true if the last round found that a concurrent membership change has taken the generation number that this
  // one wanted, or a higher one. The caller should then sleep longer before the next round.
  bool was_outbid() const { return outbid_; }

  // Returns the membership with the highest generation seen, or null before the first response.
  const wire::Membership* newest() const;
  // The LSN that the new member has reached while it copies WAL, and the LSN that it needs to count toward quorums.
  struct Progress {
    Lsn flush_lsn, target_lsn;
  };
  Progress progress() const;
  // Describes for the user which safekeepers have responded, which are silent or lack the timeline, and the newest
  // membership.
  std::string describe_status() const;

 private:
  using Members = std::vector<wire::Member>;
  struct Threshold {
    uint64_t term = 0;
    uint64_t log_term = 0;
    Lsn flush_lsn;
  };

  void fail(std::string error);
  void add_contacts(const wire::Membership& membership);
  template <typename Condition>
  std::set<uint64_t> replied(Condition condition) const;
  bool is_in_force(const wire::Membership& membership) const;
  bool is_goal(const wire::Membership& membership) const;
  bool leads_to_goal(const wire::Membership& joint) const;
  Members target(const wire::Membership& stable) const;
  std::vector<uint64_t> added_members(const wire::Membership& joint) const;

  bool check_proposal();
  bool must_create() const;
  void advance_from(const wire::Membership& current);
  void validate_request(const wire::Membership& current);
  void check_added_members_exist(const wire::Membership& current);
  std::optional<Threshold> threshold(const wire::Membership& joint) const;
  bool meets_threshold(const wire::MembershipReply& reply, const Threshold& threshold) const;
  bool is_filled(const wire::Membership& joint) const;
  bool is_blocked_by_promise(const wire::Membership& current) const;
  void prepare(const wire::Membership& current);
  bool is_prepared(const wire::Membership& current) const;
  wire::Membership next(const wire::Membership& current) const;

  void request_from_all(std::vector<Request>& out, const Message& message) const;
  void add_prepare_requests(std::vector<Request>& out) const;
  void add_accept_requests(std::vector<Request>& out) const;
  void add_fill_requests(std::vector<Request>& out) const;

  const Config config_;
  State state_ = State::kDiscovering;
  std::string error_;
  bool outbid_ = false;
  std::map<uint64_t, wire::Member> contacts_;
  std::map<uint64_t, wire::MembershipReply> replies_;  // The latest reply of each safekeeper.
  std::set<uint64_t> missing_;  // Safekeepers whose last response was that they lack the timeline.
  // The generation number that this process asks the safekeepers to promise for the next membership, or 0 if none.
  uint32_t ballot_ = 0;
  // The membership that the safekeepers are asked to accept, after a quorum has promised its generation (ballot_).
  std::optional<wire::Membership> proposal_;
  bool creates_ = false;  // proposal_ adds a member, whose timeline must be created first.
  std::set<uint64_t> deleted_;
  int cleaning_rounds_ = 0;
  // The term and WAL that new members must have in the joint membership of generation fill_generation_.
  std::optional<Threshold> threshold_;
  uint32_t fill_generation_ = 0;
  int stalled_rounds_ = 0;  // The number of consecutive rounds in which the new member has copied no WAL.
  Lsn previous_fill_lsn_;
};

std::string to_string(MembershipChange::State state);

}  // namespace helium::walclient
