// Deliberate bugs that tests switch on to prove that the simulation of the WAL service (src/safekeeper/sim) detects
// them.
//
// Only the simulation calls set_planted_bug(). The functions are defined in common/failpoints, and in installed
// programs planted() is always false. Each comment describes the incorrect behavior. Rule numbers refer to
// docs/internals/invariants.md.

#pragma once

namespace helium {

enum class Bug {
  kNone,
  // Breaks rule 1: a safekeeper's vote reports the newest term in its term history, even if it has not reached that
  // term's start LSN, instead of the term of its last flushed WAL.
  kVotesWithAdoptedTerm,
  // Breaks rule 2: the LSN at which a new term starts counts as committed as soon as the compute has won the votes,
  // before a majority of safekeepers has flushed the WAL up to it.
  kStartCommittedByVote,
  kPartialRecordCounts,  // Breaks rule 3: a safekeeper counts the bytes of an incomplete WAL record as flushed.
  // Breaks rule 4: a safekeeper does not truncate its WAL where it diverges from the newly elected compute's WAL.
  kNoTruncation,
  // Breaks rule 4: a safekeeper persists the new term history before it truncates its divergent WAL, not after.
  kHistoryBeforeTruncation,
  // Breaks rule 5: a safekeeper votes without first flushing the WAL that it has accepted, and its later append replies
  // carry the term of that WAL instead of the term that it voted for.
  kVoteBeforeFlush,
  kVoteNotPersisted,  // Breaks rule 5: a safekeeper does not persist its vote, so a crash loses it.
  kTermGrantedTwice,  // Breaks rule 5: a safekeeper votes for two different computes in the same term.
  // Breaks rule 5: a running compute stops as soon as a safekeeper has voted in a later term, although no compute may
  // ever win that term.
  kPromiseStopsCompute,
  // Breaks rule 5: a previously elected compute stops when a safekeeper refuses it a vote, as if another primary had
  // taken over, although no compute may have won the safekeeper's term.
  kRefusalStopsCompute,
  // Breaks rule 6: when a safekeeper computes the commit LSN, it also counts the flush LSNs of other safekeepers whose
  // WAL ends in a different term than its own.
  kPeersOfAnyTerm,
  // Breaks rule 6: a safekeeper adopts another safekeeper's commit_lsn, whichever term that was computed in.
  kCommitOfAnyTerm,
  // Breaks rule 7: when safekeepers compute the commit LSN among themselves, they also count the flush LSN of one that
  // has voted in a term later than the term of its WAL.
  kCountsAfterLaterPromise,
  // Breaks rule 7: a safekeeper that catches up from another one does not truncate its own divergent WAL first, and
  // appends the fetched WAL after it.
  kCatchUpKeepsTail,
  // Breaks rule 7: a safekeeper drops the oldest entries of its term history before all other safekeepers of the
  // timeline have reached its current term.
  kTrimsHistoryBeforePeers,
  // Breaks rule 6: a safekeeper drops the oldest entries of its term history while the pageserver still needs them to
  // compare its own WAL with the safekeeper's.
  kTrimsHistoryBeforeReaders,
  // Breaks rule 8: a safekeeper that lost its disk rejoins the quorum under its old identity.
  kRejoinsAfterDiskLoss,
  // Breaks rule 9: a safekeeper accepts a compute that uses an outdated version of the timeline's safekeeper set.
  kOldGenerationAccepted,
  // Breaks rule 9: while the set of safekeepers is changing, a majority of the old set decides alone, without a
  // majority of the new set.
  kJointIgnoresNewMembers,
  // Breaks rules 8 and 9: a newly added safekeeper counts toward the quorum before it has fetched the existing WAL.
  kNewMemberVotesEmpty,
  kChangerSkipsPrepare,  // Breaks rule 9: a change of the timeline's set of safekeepers skips its prepare phase.
  // A safekeeper grants a vote for a term outside the range of terms that the compute's token allows.
  kVoteInUnownedTerm,
  // A safekeeper accepts a compute's claim to have won a term outside the range that the compute's token allows.
  kElectedInUnownedTerm,
  kAppendInUnownedTerm,  // A safekeeper accepts WAL in a term outside the range that the compute's token allows.
  // The control plane's fence counts as finished once it has won the votes, before a majority has adopted its term.
  kFenceEndsWithVotes,
  // The fence uses the old primary's start number, so that a new launch of that primary can win a later term.
  kFenceUnderOldStartNumber,
  // A lagging safekeeper skips over expired (deliberately deleted) WAL without checking that its term history contains
  // the committed WAL at the LSN that it skips to.
  kSkipsInAnyTerm,
  // After skipping over expired WAL, a safekeeper still serves older segment files that a crash left on its disk.
  kServesSkippedFiles,
  kAckBeforeFsync,    // An acknowledgement is sent before the WAL is synced to disk.
  kServeUncommitted,  // A reader is served all flushed WAL, including uncommitted WAL.
  kControlNotSynced,  // The control file is renamed into place without being synced.
  kDirNotSynced,      // The control file is renamed into place without syncing its directory.
  // A WAL truncation does not lower flushed_lsn in the safekeeper's control file, so crash recovery expects more WAL
  // than exists.
  kFlushLsnNotLowered,
  // Crash recovery counts WAL that the killed safekeeper wrote as flushed, without syncing it first.
  kRecoveryNotSynced,
  kDamageTakenForTornWrite,  // Recovery mistakes damage in synced WAL for the end of the log.
};

// Returns true if the bug is switched on in the calling thread.
bool planted(Bug bug);
// Switches on one bug in the calling thread, in place of the previous one. Bug::kNone switches it off.
void set_planted_bug(Bug bug);

}  // namespace helium
