// AcceptorHost runs the WAL commit protocol for one timeline. It passes each message to the Acceptor, carries out the
// decision on the WAL files and the control file in the required order, and returns the reply.
//
// Everything that a reply promises is durable before the call returns. append() only writes and has no reply. flush()
// syncs the WAL and returns the acknowledgement. The proposer commits a transaction when a majority has acknowledged
// its WAL.
//
// Errors are the acceptor's (kFenced, kInvalid, kCorrupt) and the disk's. After kNoSpace nothing has changed, and the
// caller may retry later. A call that needs the WAL files opens them first. All calls are thread safe.

#pragma once

#include "common/wire/wal_commit.h"
#include "safekeeper/timeline/timeline_listeners.h"
#include "safekeeper/timeline/timeline_wal.h"
#include "safekeeper/timeline/wal_evictor.h"

namespace helium::safekeeper {

class AcceptorHost {
 public:
  AcceptorHost(const TimelineContext& context, TimelineState& state, ControlFileWriter& control_file, TimelineWal& wal,
               WalEvictor& evictor, TimelineListeners& listeners)
      : context_(context),
        state_(state),
        control_file_(control_file),
        wal_(wal),
        evictor_(evictor),
        listeners_(listeners) {}

  // -- the proposer's messages ----------------------------------------------------------------------------------------
  // Checks that the proposer belongs to this timeline, and returns the promised term and the membership.
  Result<wire::GreetingReply> on_greeting(const wire::Greeting& greeting);
  // Syncs all WAL, and durably promises the requested term if it is the highest so far.
  Result<wire::VoteReply> on_vote_request(const wire::VoteRequest& request);
  // Truncates the WAL where it diverges from the winner's log, and durably adopts the winner's term history.
  Result<wire::AppendReply> on_elected(const wire::Elected& message);
  // Writes WAL without syncing it. Returns kUnavailable if the append starts after the end of our log, in a later
  // segment. A proposer sends such an append when it cannot find the WAL in between. If that WAL has expired, this call
  // moves the end of the log past it, so the proposer must query the end of the log again before it continues.
  Status append(const wire::Append& append);
  // Syncs the appended WAL and returns its acknowledgement, whose flush_lsn is the end of the durable WAL.
  wire::AppendReply flush();

  // -- fetching missed WAL from a peer (rule 7) -----------------------------------------------------------------------
  // Fetches WAL of log_term up to upto_lsn, skipping expired WAL. `peer` is a PostgreSQL protocol address.
  Status catch_up(const HostPort& peer, uint32_t generation, uint64_t log_term, const TermHistory& history,
                  Lsn upto_lsn);
  // Fetches WAL from the member `donor`, at address `peer`, up to the flush_lsn that it reported. Errors are those of
  // catch_up(). Returns kUnavailable if the peer is unreachable or does not know yet that the start of its log term is
  // committed.
  Status catch_up_with(const MemberProgress& donor, const HostPort& peer);
  // Checks that a peer or proposer may read uncommitted WAL up to `end` from this member. Returns kFenced unless
  // `term` is the acceptor's term or log term, and kLsnInFuture if `end` is after flush_lsn.
  Status check_uncommitted_read(uint64_t term, Lsn end) const;

  // -- membership changes ---------------------------------------------------------------------------------------------
  // These calls handle the requests of a membership change, which may also be forwarded by a proposer. The reply shows
  // whether the request took effect. After an error, such as a full disk, the outcome is unknown and the caller should
  // retry.
  Result<wire::MembershipReply> prepare(const wire::PrepareRequest& request);
  Result<wire::MembershipReply> accept(const wire::AcceptRequest& request);
  Result<wire::MembershipReply> fill(const wire::FillRequest& request);
  wire::MembershipReply membership() const;

 private:
  // Like append(), but a gap is an error (kInvalid).
  Status write(const wire::Append& append);
  Result<wire::AppendReply> truncate_and_adopt(const Acceptor::ElectedDecision& decision) REQUIRES(wal_.write_mutex);
  Result<bool> skip_expired();
  // Handles one request of a membership change: calls decide(acceptor), saves the decided state, and returns the reply.
  template <typename Decide>
  Result<wire::MembershipReply> change_membership(Decide decide);

  const TimelineContext& context_;
  TimelineState& state_;
  ControlFileWriter& control_file_;
  TimelineWal& wal_;
  WalEvictor& evictor_;
  TimelineListeners& listeners_;
};

}  // namespace helium::safekeeper
