// Acceptor makes the decisions of one safekeeper in the WAL commit protocol.
//
// It does no I/O and uses no clock or threads. A call takes one message and returns what the caller (the host) must do,
// and in which order, before it sends the reply. The host does that and then reports completion. The host is
// AcceptorHost (timeline/acceptor_host.h), which works on real files or, in the simulation (src/safekeeper/sim), on a
// disk that loses unsynced data. All LSNs are record ends, because the host parses what it writes and reports only
// complete records (rule 3).
// docs/protocols/wal_commit.md has the protocol and a proof sketch. Rule numbers refer to docs/internals/invariants.md.

#pragma once

#include <cstdint>
#include <optional>
#include <span>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/wire/membership.h"
#include "common/wire/term_limits.h"
#include "common/wire/wal_commit.h"

namespace helium::safekeeper {

// The acceptor's state that must survive a crash, besides the WAL itself.
struct AcceptorState {
  wire::Membership membership;       // The membership with the highest generation accepted here.
  uint32_t promised_generation = 0;  // Membership changes with a lower generation are refused.
  ChangerId changer;  // The run of a membership change (a "changer") that promised_generation was promised to.
  // True for a new member that still lacks required WAL. It neither votes nor counts toward a quorum.
  bool filling = false;
  uint64_t term = 0;  // The highest promised term. Lower terms are refused.
  // The proposer (a compute's WAL sender) that `term` was promised to in the current membership generation. It is unset
  // if WAL of that term arrived without a vote, or if the vote was given in a lower generation. While it is unset, this
  // safekeeper grants `term` to no proposer.
  ProposerId voted_for;
  // The term history, which lists the LSN at which each term starts, as adopted from the last elected proposer or from
  // a peer. Only appends of its last term are accepted.
  TermHistory history;
  Lsn start_lsn;   // The timeline's first LSN.
  Lsn commit_lsn;  // WAL up to here is known to be committed. The value on disk may lag the one in memory.
  friend bool operator==(const AcceptorState&, const AcceptorState&) = default;
};

// The durable progress of a member, as reported by that member.
struct MemberProgress {
  uint64_t safekeeper_id = 0;
  uint32_t generation = 0;  // The member's membership generation at the time of the report.
  bool filling = false;
  uint64_t term = 0;  // The highest promised term.
  uint64_t log_term = 0;
  Lsn flush_lsn;
  Lsn commit_lsn;
};

class Acceptor {
 public:
  // `flush_lsn` is the end of the last complete record that recovery found on disk. `term_step` limits how far one
  // message may raise the promised term.
  Acceptor(uint64_t safekeeper_id, AcceptorState durable, Lsn flush_lsn, uint64_t term_step = wire::kTermStep);

  const AcceptorState& state() const { return state_; }
  Lsn flush_lsn() const { return flush_lsn_; }      // End of the last complete synced record.
  Lsn written_lsn() const { return written_lsn_; }  // End of the last complete written record.
  Lsn commit_lsn() const { return state_.commit_lsn; }
  uint64_t log_term() const { return log_term_at(state_.history, flush_lsn_); }
  wire::AppendReply make_append_reply() const;  // Builds the reply that acknowledges all synced WAL.
  // Returns the history entries that start at or before commit_lsn. A WAL feed sends these to its reader.
  TermHistory committed_history() const { return cut_history(state_.history, state_.commit_lsn); }

  // -- membership (rules 8, 9; docs/protocols/membership.md) ----------------------------------------------------------

  // The decision about one request of a membership change. If `persist` is set, the caller makes it durable and calls
  // install(persist) before it sends `reply`. A refusal is not an error: the sender of the request sees from the state
  // in the reply whether the request took effect.
  struct MembershipDecision {
    std::optional<AcceptorState> persist;
    wire::MembershipReply reply;
  };
  MembershipDecision on_prepare(const wire::PrepareRequest& request) const;
  // Adopts the requested membership. Afterwards, messages of lower generations are refused and votes given in them are
  // void. If the membership is joint (it lists the old and the new members during a change) and this safekeeper is only
  // among the new ones, it enters the filling state, in which it neither votes nor counts toward a quorum. That applies
  // even if it was a member earlier, because it may have missed WAL since.
  MembershipDecision on_accept(const wire::AcceptRequest& request) const;
  // Ends the filling state of a new member if it holds the requested WAL, and raises its term to the requested one.
  MembershipDecision on_fill(const wire::FillRequest& request) const;
  wire::MembershipReply membership_reply() const { return membership_reply(state_); }

  // Returns kUnavailable if `generation` is not the current one (rule 9). The sender and this safekeeper must then
  // exchange their memberships, so that the outdated one learns the newer generation.
  Status check_generation(uint32_t generation) const;
  // Returns kInvalid if this safekeeper is not a member.
  Status check_member() const;

  // -- election -------------------------------------------------------------------------------------------------------

  // on_vote_request() decides whether to promise the requested term to a proposer. The request is refused, without
  // raising the term, if this safekeeper is filling, is not a member, or has another generation. All written WAL must
  // be synced before the call (rule 5, enforced by a CHECK). The host makes `persist` durable before sending `reply`,
  // and calls install(persist).
  struct VoteDecision {
    std::optional<AcceptorState> persist;
    wire::VoteReply reply;
  };
  Result<VoteDecision> on_vote_request(const wire::VoteRequest& request) const;

  // The decision to follow a newly elected proposer. The caller must take these steps in this order (rule 4): truncate
  // the WAL to truncate_to by zeroing and syncing everything ever written after it, make `persist` durable, call
  // install(persist, truncate_to), and reply with make_append_reply().
  struct ElectedDecision {
    Lsn truncate_to;
    AcceptorState persist;
  };
  // Handles a proposer's announcement that it won its term. Returns kFenced if a later term was promised, kCorrupt if
  // committed WAL would be truncated, and kInvalid for an invalid message.
  Result<ElectedDecision> on_elected(const wire::Elected& message) const;

  // Prepares to receive WAL of `log_term` from a peer while no proposer is running, as if that term's proposer had sent
  // Elected (rule 7). Returns kFenced if a later term was promised, because the proposer of that term relies on the WAL
  // that this member had when it voted. A filling member (a new one that is still fetching WAL) is exempt: no quorum
  // relies on it, and the later term may have ended before any member had WAL of it, so that only older WAL exists to
  // fetch.
  Result<ElectedDecision> on_catch_up(uint32_t generation, uint64_t log_term, const TermHistory& history) const;

  // Returns the most advanced peer that has more WAL than this member (rule 7), or nullopt if there is no peer whose
  // WAL this member may take. `peers` is as in on_peer_progress(). A filling member gets nullopt, because the command
  // that changes the membership tells it which peer to fetch from.
  std::optional<MemberProgress> choose_donor(std::span<const MemberProgress> peers) const;

  // Returns the state with the obsolete start of the term history removed, or nullopt if nothing can be removed. The
  // host makes the result durable and then calls install(). `peers` is as in on_peer_progress(). Two conditions must
  // hold:
  // - All members have reported that they hold WAL of this log's term and have promised no later term. Every future log
  //   therefore contains all entries of this history.
  // - The pageserver knows the term that becomes the first entry, because it has WAL of that term on its disk
  //   (remote_consistent_lsn).
  std::optional<AcceptorState> trim_history(std::span<const MemberProgress> peers, Lsn remote_consistent_lsn) const;

  // Adopts a state that the host has made durable. commit_lsn never decreases. The second form also moves the end of
  // WAL back to `truncated_to`.
  void install(AcceptorState persisted);
  void install(AcceptorState persisted, Lsn truncated_to);

  // -- appending ------------------------------------------------------------------------------------------------------

  // on_append() decides which part of an append to write. The first `bytes_to_skip` bytes are already stored.
  // `end_of_bytes` is the LSN at which the caller would write its next byte, which is after flush_lsn if an incomplete
  // record is stored. It returns kFenced if a later term was promised, and kInvalid if the term's history was not
  // adopted or the append leaves a gap. A filling member accepts appends of the history that it adopted last,
  // even if it has promised a later term.
  struct AppendDecision {
    size_t bytes_to_skip = 0;
  };
  Result<AppendDecision> on_append(const wire::Append& append, Lsn end_of_bytes) const;

  // Returns true if this member may move the end of its log forward to `lsn` without receiving the WAL before it. That
  // WAL is committed, but was deleted from the object store after the retention period. Skipping it is safe only if it
  // belongs to the log that this member follows. `witness_term` is a term whose log is known to contain the record at
  // `lsn` (WalHorizon in common/object_store/wal_dir.h), and the member's term history is checked against it. After the
  // skip, flush_lsn and commit_lsn are `lsn`.
  bool may_skip_to(Lsn lsn, uint64_t witness_term) const;

  // Records that complete records up to record_end are written, but not necessarily synced.
  void on_written(Lsn record_end);
  // Records that WAL up to record_end is synced. on_written() must have reported it before the sync began.
  void on_flushed(Lsn record_end);

  // -- commit (rules 6, 7); both calls return true if commit_lsn advanced ---------------------------------------------

  // Applies a commit_lsn received from the proposer of `term`.
  bool on_commit(uint64_t term, Lsn commit_lsn);
  // Advances commit_lsn without a proposer, from the LSNs that the members report. `peers` holds at most one entry for
  // each other member. A member does not count toward the quorum if it has another membership generation, is filling
  // (new and still fetching WAL), or has promised a later term than the term at the end of its WAL (its log term).
  bool on_peer_progress(std::span<const MemberProgress> peers);

 private:
  wire::MembershipReply membership_reply(const AcceptorState& state) const;
  Result<ElectedDecision> decide_adoption(const wire::Elected& message) const;
  bool advance_commit_lsn(Lsn lsn);
  void check_invariants() const;

  uint64_t safekeeper_id_;
  AcceptorState state_;
  Lsn flush_lsn_;
  Lsn written_lsn_;
  uint64_t term_step_;
};

}  // namespace helium::safekeeper
