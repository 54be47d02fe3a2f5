// Goal: compare_histories() finds every state in which an election would drop committed WAL, and accepts ordinary lag.
// Method: handmade responses of three safekeepers and a pageserver.

#include "control/clients/history_check.h"

#include <gtest/gtest.h>

namespace helium::clients {
namespace {

using Verdict = HistoryVerdict::Kind;

struct MemberLog {
  TermHistory history;
  uint64_t flush, commit;
};

Verdict judge(const CombinedTimeline& pageserver, const std::vector<MemberLog>& logs) {
  wire::Membership membership;
  membership.generation = 1;
  for (uint64_t id = 1; id <= 3; ++id) membership.members.emplace_back().id = id;
  std::vector<SafekeeperTimeline> responses;
  for (const MemberLog& log : logs) {
    SafekeeperTimeline& response = responses.emplace_back();
    response.safekeeper_id = responses.size();
    response.membership = membership;
    response.term = response.log_term = log_term_at(log.history, Lsn(log.flush));
    response.flush_lsn = Lsn(log.flush);
    response.commit_lsn = Lsn(log.commit);
    for (const TermSwitch& entry : log.history) response.term_history.push_back({entry.term, entry.lsn});
  }
  return compare_histories(pageserver, responses).kind;
}

PageserverTimeline ingested_up_to(const TermHistory& history, uint64_t lsn, uint64_t known = 0) {
  return {.last_record_lsn = Lsn(lsn), .known_commit_lsn = Lsn(std::max(lsn, known)), .history = history};
}

Verdict judge(const TermHistory& history, uint64_t ingested, const std::vector<MemberLog>& logs, uint64_t known = 0) {
  return judge(combine_shards(std::vector{ingested_up_to(history, ingested, known)}), logs);
}

const TermHistory kOneTerm{{1, Lsn(100)}}, kTwoTerms{{1, Lsn(100)}, {2, Lsn(200)}},
    kForked{{1, Lsn(100)}, {3, Lsn(200)}};
const MemberLog kOldLog{kOneTerm, 200, 200}, kNewLog{kTwoTerms, 300, 300}, kForkedLog{kForked, 400, 400};

TEST(HistoryCheck, LagIsConsistent) {
  EXPECT_EQ(judge(kTwoTerms, 300, {kNewLog, kNewLog, kOldLog}), Verdict::kConsistent);
  EXPECT_EQ(judge(kTwoTerms, 300, {kOldLog, kNewLog}), Verdict::kConsistent);
  EXPECT_EQ(judge({}, 100, {kNewLog, kNewLog, kNewLog}), Verdict::kConsistent);
  EXPECT_EQ(judge(kTwoTerms, 300, {{kTwoTerms, 300, 200}, {kTwoTerms, 300, 200}}), Verdict::kConsistent);
  EXPECT_EQ(judge(kTwoTerms, 300, {kNewLog, kNewLog, {kOneTerm, 500, 200}}), Verdict::kConsistent)
      << "uncommitted WAL at the end of one safekeeper's log is not a conflict";
  EXPECT_EQ(judge(kTwoTerms, 300, {kOldLog}), Verdict::kUndecided)
      << "one safekeeper's response cannot prove a conflict";
}

TEST(HistoryCheck, AStaleMajorityMustCatchUpBeforeAnElection) {
  EXPECT_EQ(judge(kTwoTerms, 300, {kOldLog, kOldLog, kNewLog}), Verdict::kStaleMajority);
  EXPECT_EQ(judge(kOneTerm, 200, {kOldLog, kOldLog, kNewLog}), Verdict::kStaleMajority);
}

TEST(HistoryCheck, MissingOrOtherCommittedWalIsAConflict) {
  EXPECT_EQ(judge(kOneTerm, 250, {kOldLog, kOldLog, kOldLog}), Verdict::kConflict)
      << "missing committed WAL is a conflict even within one term";
  EXPECT_EQ(judge(kTwoTerms, 300, {kOldLog, kOldLog}), Verdict::kConflict);
  EXPECT_EQ(judge(kOneTerm, 200, {kOldLog, kOldLog, kOldLog}, 250), Verdict::kConflict)
      << "it is a conflict if the object store has WAL that the safekeepers lack";
  EXPECT_EQ(judge(kTwoTerms, 300, {kForkedLog, kForkedLog, kForkedLog}), Verdict::kConflict);
  EXPECT_EQ(judge(kOneTerm, 200, {kForkedLog, kForkedLog, kNewLog}), Verdict::kConflict)
      << "a conflict must be found even if only one safekeeper has the committed WAL";
}

TEST(HistoryCheck, TheFurthestShardProvesAConflictAndTheSlowestLimitsARestore) {
  for (size_t furthest = 0; furthest < 4; ++furthest) {
    std::vector<PageserverTimeline> shards(4, ingested_up_to(kOneTerm, 200));
    shards[furthest] = ingested_up_to(kTwoTerms, 300);
    shards[3 - furthest] = ingested_up_to(kOneTerm, 160);
    const CombinedTimeline all = combine_shards(shards);
    EXPECT_EQ(all.last_record_lsn, Lsn(160));
    EXPECT_EQ(judge(all, {kNewLog, kNewLog}), Verdict::kConsistent);
    EXPECT_EQ(judge(all, {kOldLog, kOldLog}), Verdict::kConflict);
    EXPECT_EQ(judge(all, {kForkedLog, kForkedLog}), Verdict::kConflict);
  }
}

}  // namespace
}  // namespace helium::clients
