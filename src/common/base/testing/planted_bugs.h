// Deliberate bugs that tests switch on to prove that the simulation of the WAL service (src/safekeeper/sim) detects
// them.
//
// Only the simulation is compiled with HELIUM_PLANTED_BUGS. In all other code planted() is the constant false, so no
// bug can be switched on. Each comment describes the incorrect behavior. Rule numbers refer to
// docs/internals/invariants.md.

#pragma once

namespace helium {

enum class Bug {
  kNone,
  kVotesWithAdoptedTerm,     // Rule 1: an acceptor votes with the last term it adopted, not the term of its WAL.
  kStartCommittedByVote,     // Rule 2: a term's start LSN counts as committed as soon as the votes arrive.
  kPartialRecordCounts,      // Rule 3: the bytes of an incomplete record count as flushed.
  kNoTruncation,             // Rule 4: WAL after the point where the logs diverge is not truncated.
  kHistoryBeforeTruncation,  // Rule 4: the term history is persisted before the truncation.
  // Rule 5: a vote does not wait for accepted WAL to be flushed, and late responses carry the old term.
  kVoteBeforeFlush,
  kVoteNotPersisted,     // Rule 5: a vote is lost in a crash.
  kTermGrantedTwice,     // Rule 5: a second proposer is granted the same term.
  kPromiseStopsCompute,  // Rule 5: a compute stops when an acceptor promises a later term, which may never be won.
  // Rule 5: a reconnecting compute mistakes a term that no proposer won for that of a conflicting primary.
  kRefusalStopsCompute,
  kPeersOfAnyTerm,   // Rule 6: flush LSNs of peers with another log term count toward a commit.
  kCommitOfAnyTerm,  // Rule 6: a peer's commit_lsn is trusted regardless of the term it was computed in.
  // Rule 7: members that have promised a later term still count each other's flush LSNs toward a commit.
  kCountsAfterLaterPromise,
  // Rule 7: a member that catches up from a peer keeps WAL that the peer's log lacks, and appends after it.
  kCatchUpKeepsTail,
  // Rule 7: a member drops the beginning of its term history before all members know where that part ends.
  kTrimsHistoryBeforePeers,
  // Rule 6: a member drops the beginning of its term history before the pageserver knows where that part ends.
  kTrimsHistoryBeforeReaders,
  kRejoinsAfterDiskLoss,     // Rule 8: an acceptor that lost its disk rejoins under its old identity.
  kOldGenerationAccepted,    // Rule 9: a proposer with an outdated membership is still accepted.
  kJointIgnoresNewMembers,   // Rule 9: in a joint membership, a majority of the old members decides alone.
  kNewMemberVotesEmpty,      // Rules 8 and 9: a new member counts before it has the old members' WAL.
  kChangerSkipsPrepare,      // Rule 9: a membership change skips its prepare phase.
  kVoteInUnownedTerm,        // A compute gets a vote for a term that its token does not own.
  kElectedInUnownedTerm,     // A compute can claim to have won a term that its token does not own.
  kAppendInUnownedTerm,      // A compute can append WAL in a term that its token does not own.
  kSkipsInAnyTerm,           // A member skips expired WAL in a term whose log does not contain that WAL.
  kServesSkippedFiles,       // A reader is served files of expired WAL that a crash left on disk.
  kAckBeforeFsync,           // An acknowledgement is sent before the WAL is synced to disk.
  kServeUncommitted,         // A reader is served all flushed WAL, including uncommitted WAL.
  kControlNotSynced,         // The control file is renamed into place without being synced.
  kDirNotSynced,             // The control file is renamed into place without syncing its directory.
  kFlushLsnNotLowered,       // A truncation does not lower the flush position that recovery relies on.
  kRecoveryNotSynced,        // Recovery counts WAL that a killed process wrote, without syncing it.
  kDamageTakenForTornWrite,  // Recovery mistakes damage in synced WAL for the end of the log.
};

#ifdef HELIUM_PLANTED_BUGS
inline thread_local Bug planted_bug = Bug::kNone;
inline bool planted(Bug bug) { return planted_bug == bug; }
#else
constexpr bool planted(Bug) { return false; }
#endif

}  // namespace helium
