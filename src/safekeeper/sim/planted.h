// Lists the planted bugs (common/base/testing/planted_bugs.h) by name, each with the kind of schedule that is likely to find it.

#pragma once

#include "common/base/testing/planted_bugs.h"
#include "safekeeper/sim/world.h"

namespace helium::sim {

struct Planted {
  Bug bug;
  const char* name;
  Profile profile;  // The kind of schedule that targets the bug.
  uint64_t seed;    // The first such schedule that found it in the last search.
};
inline constexpr Planted kPlanted[] = {
    {Bug::kUncutHistory, "UncutHistory", Profile::kGeneral, 59},
    {Bug::kStartCommittedByVote, "StartCommittedByVote", Profile::kGeneral, 76},
    {Bug::kTailCounts, "TailCounts", Profile::kGeneral, 6},
    {Bug::kNoTruncation, "NoTruncation", Profile::kDisks, 159},
    {Bug::kHistoryFirst, "HistoryFirst", Profile::kDisks, 543},
    {Bug::kVoteBeforeFlush, "VoteBeforeFlush", Profile::kDisks, 127},
    {Bug::kVoteNotPersisted, "VoteNotPersisted", Profile::kGeneral, 6},
    {Bug::kTermForTwo, "TermForTwo", Profile::kGeneral, 3},
    {Bug::kPromiseEnds, "PromiseEnds", Profile::kGeneral, 49},
    {Bug::kRefusalEnds, "RefusalEnds", Profile::kChanges, 10},
    {Bug::kPeersOfAnyTerm, "PeersOfAnyTerm", Profile::kDisks, 263},
    {Bug::kCommitOfAnyTerm, "CommitOfAnyTerm", Profile::kDisks, 263},
    {Bug::kPromisedCounts, "PromisedCounts", Profile::kChanges, 362},
    {Bug::kCatchUpKeepsTail, "CatchUpKeepsTail", Profile::kGeneral, 201},
    {Bug::kForgetsAlone, "ForgetsAlone", Profile::kChanges, 184},
    {Bug::kForgetsAheadOfReaders, "ForgetsAheadOfReaders", Profile::kGeneral, 2139},
    {Bug::kAmnesia, "Amnesia", Profile::kGeneral, 25},
    {Bug::kOldGenerationAccepted, "OldGenerationAccepted", Profile::kChanges, 8},
    {Bug::kJointNeedsOneHalf, "JointNeedsOneHalf", Profile::kChanges, 21},
    {Bug::kNewcomerVotesEmpty, "NewcomerVotesEmpty", Profile::kChanges, 2},
    {Bug::kChangerSkipsPrepare, "ChangerSkipsPrepare", Profile::kChanges, 53},
    {Bug::kVoteOfAnyStart, "VoteOfAnyStart", Profile::kGeneral, kSeedsWithTokens + 6},
    {Bug::kElectedOfAnyStart, "ElectedOfAnyStart", Profile::kGeneral, kSeedsWithTokens + 6},
    {Bug::kAppendOfAnyStart, "AppendOfAnyStart", Profile::kGeneral, kSeedsWithTokens + 6},
    {Bug::kSkipsInAnyTerm, "SkipsInAnyTerm", Profile::kDisks, 119},
    {Bug::kServesSkippedFiles, "ServesSkippedFiles", Profile::kDisks, 247},
    {Bug::kAckBeforeFsync, "AckBeforeFsync", Profile::kGeneral, 6},
    {Bug::kServeUncommitted, "ServeUncommitted", Profile::kGeneral, 4},
    {Bug::kControlNotSynced, "ControlNotSynced", Profile::kGeneral, 3},
    {Bug::kFolderNotSynced, "FolderNotSynced", Profile::kGeneral, 1},
    {Bug::kFlushedStays, "FlushedStays", Profile::kDisks, 263},
    {Bug::kRecoveryNotSynced, "RecoveryNotSynced", Profile::kDisks, 703},
    {Bug::kDamageIsATear, "DamageIsATear", Profile::kGeneral, 193},
};

}  // namespace helium::sim
