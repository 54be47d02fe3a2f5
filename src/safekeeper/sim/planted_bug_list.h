// Lists the planted bugs (common/base/testing/planted_bugs.h) by name, each with the kind of schedule that is likely to
// find it.

#pragma once

#include "common/base/testing/planted_bugs.h"
#include "safekeeper/sim/world.h"

namespace helium::sim {

struct PlantedBug {
  Bug bug;
  const char* name;
  Profile profile;  // The kind of schedule that targets the bug.
  uint64_t seed;    // The seed that last found the bug. The test tries it first.
};
inline constexpr PlantedBug kPlantedBugs[] = {
    {Bug::kVotesWithAdoptedTerm, "VotesWithAdoptedTerm", Profile::kGeneral, 22},
    {Bug::kStartCommittedByVote, "StartCommittedByVote", Profile::kGeneral, 1},
    {Bug::kPartialRecordCounts, "PartialRecordCounts", Profile::kGeneral, 6},
    {Bug::kNoTruncation, "NoTruncation", Profile::kDisks, 159},
    {Bug::kHistoryBeforeTruncation, "HistoryBeforeTruncation", Profile::kDisks, 543},
    {Bug::kVoteBeforeFlush, "VoteBeforeFlush", Profile::kDisks, 207},
    {Bug::kVoteNotPersisted, "VoteNotPersisted", Profile::kGeneral, 6},
    {Bug::kTermGrantedTwice, "TermGrantedTwice", Profile::kGeneral, 25},
    {Bug::kPromiseStopsCompute, "PromiseStopsCompute", Profile::kGeneral, 49},
    {Bug::kRefusalStopsCompute, "RefusalStopsCompute", Profile::kChanges, 10},
    {Bug::kPeersOfAnyTerm, "PeersOfAnyTerm", Profile::kDisks, 263},
    {Bug::kCommitOfAnyTerm, "CommitOfAnyTerm", Profile::kDisks, 263},
    {Bug::kCountsAfterLaterPromise, "CountsAfterLaterPromise", Profile::kChanges, 362},
    {Bug::kCatchUpKeepsTail, "CatchUpKeepsTail", Profile::kGeneral, 942},
    {Bug::kTrimsHistoryBeforePeers, "TrimsHistoryBeforePeers", Profile::kChanges, 632},
    {Bug::kTrimsHistoryBeforeReaders, "TrimsHistoryBeforeReaders", Profile::kGeneral, 1540},
    {Bug::kRejoinsAfterDiskLoss, "RejoinsAfterDiskLoss", Profile::kGeneral, 25},
    {Bug::kOldGenerationAccepted, "OldGenerationAccepted", Profile::kChanges, 8},
    {Bug::kJointIgnoresNewMembers, "JointIgnoresNewMembers", Profile::kChanges, 21},
    {Bug::kNewMemberVotesEmpty, "NewMemberVotesEmpty", Profile::kChanges, 2},
    {Bug::kChangerSkipsPrepare, "ChangerSkipsPrepare", Profile::kChanges, 53},
    {Bug::kVoteInUnownedTerm, "VoteInUnownedTerm", Profile::kGeneral, kSeedsWithTokens + 6},
    {Bug::kElectedInUnownedTerm, "ElectedInUnownedTerm", Profile::kGeneral, kSeedsWithTokens + 6},
    {Bug::kAppendInUnownedTerm, "AppendInUnownedTerm", Profile::kGeneral, kSeedsWithTokens + 6},
    {Bug::kFenceEndsWithVotes, "FenceEndsWithVotes", Profile::kGeneral, 35},
    {Bug::kFenceUnderOldStartNumber, "FenceUnderOldStartNumber", Profile::kGeneral, kSeedsWithTokens + 1},
    {Bug::kSkipsInAnyTerm, "SkipsInAnyTerm", Profile::kDisks, 55},
    {Bug::kServesSkippedFiles, "ServesSkippedFiles", Profile::kDisks, 247},
    {Bug::kAckBeforeFsync, "AckBeforeFsync", Profile::kGeneral, 1},
    {Bug::kServeUncommitted, "ServeUncommitted", Profile::kGeneral, 4},
    {Bug::kControlNotSynced, "ControlNotSynced", Profile::kGeneral, 3},
    {Bug::kDirNotSynced, "DirNotSynced", Profile::kGeneral, 1},
    {Bug::kFlushLsnNotLowered, "FlushLsnNotLowered", Profile::kDisks, 263},
    {Bug::kRecoveryNotSynced, "RecoveryNotSynced", Profile::kDisks, 703},
    {Bug::kDamageTakenForTornWrite, "DamageTakenForTornWrite", Profile::kGeneral, 89},
};

}  // namespace helium::sim
