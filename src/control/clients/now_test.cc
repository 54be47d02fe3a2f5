// Goal: The LSN that decide_now() chooses as the current end of a timeline covers all WAL that was acknowledged to any
// client, and no WAL that could still be lost.
// Method: handmade responses, and an exhaustive check of small clusters against a reference that sees all members.

#include "control/clients/now.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace helium::clients {
namespace {

using Kind = NowDecision::Kind;

SafekeeperTimeline at(uint64_t id, uint64_t log_term, uint64_t flush, uint64_t commit = 0) {
  return {id, log_term, Lsn(flush), Lsn(commit), {}, {}, false, log_term};
}
NowDecision decide(size_t members, std::vector<SafekeeperTimeline> responses,
                   std::optional<NowTarget> previous_target = {}) {
  wire::Membership membership;
  for (uint64_t id = 1; id <= members; ++id) membership.members.push_back({id, "host", 1, 1});
  return decide_now(membership, responses, previous_target);
}

TEST(DecideNow, OneOfThreeIsNoMajority) {
  EXPECT_EQ(decide(3, {at(1, 5, 100, 100)}).kind, Kind::kNoMajority);
  EXPECT_EQ(decide(3, {}).kind, Kind::kNoMajority);
  EXPECT_EQ(decide(4, {at(1, 5, 100), at(2, 5, 100)}).kind, Kind::kNoMajority);
}

TEST(DecideNow, PositionHeldByAMajorityIsResolved) {
  const NowDecision decision = decide(3, {at(1, 5, 100), at(2, 5, 100), at(3, 5, 60)});
  EXPECT_EQ(decision.kind, Kind::kResolved);
  EXPECT_EQ(decision.target, (NowTarget{5, Lsn(100)}));
}

TEST(DecideNow, ALeaderAheadMakesTheOthersCatchUp) {
  const NowDecision decision = decide(3, {at(1, 5, 100), at(2, 5, 60), at(3, 5, 60)});
  EXPECT_EQ(decision.kind, Kind::kWait);
  EXPECT_EQ(decision.target.lsn, Lsn(100));
  EXPECT_EQ(decision.donor_id, 1u);
  EXPECT_EQ(decision.laggards, (std::vector<uint64_t>{2, 3}));
}

TEST(DecideNow, TwoDifferingResponsesMayHideAThirdMemberWithMoreWal) {
  // Member 3 does not respond. Members 1 and 3 together may have acknowledged WAL up to 100.
  const NowDecision decision = decide(3, {at(1, 5, 100), at(2, 5, 60)});
  EXPECT_EQ(decision.kind, Kind::kWait);
  EXPECT_EQ(decision.target.lsn, Lsn(100));
}

TEST(DecideNow, WhatAMemberKnowsAsCommittedNeedsNoWait) {
  const NowDecision decision = decide(3, {at(1, 5, 100, 100), at(2, 5, 60, 60)});
  EXPECT_EQ(decision.kind, Kind::kResolved);
  EXPECT_EQ(decision.target.lsn, Lsn(100));
}

TEST(DecideNow, TheHighestLogTermCountsNotTheLongestLog) {
  const NowDecision decision = decide(3, {at(1, 4, 900), at(2, 5, 100), at(3, 5, 100)});
  EXPECT_EQ(decision.kind, Kind::kResolved);
  EXPECT_EQ(decision.target, (NowTarget{5, Lsn(100)}));
}

TEST(DecideNow, ALongerLogOfAnOlderTermDoesNotCount) {
  const NowDecision decision = decide(3, {at(1, 4, 900), at(2, 5, 100)});
  EXPECT_EQ(decision.kind, Kind::kWait);
  EXPECT_EQ(decision.laggards, (std::vector<uint64_t>{1}));
}

TEST(DecideNow, TargetStaysFixedOnABusyTimeline) {
  const NowTarget previous_target{5, Lsn(100)};
  const NowDecision decision = decide(3, {at(1, 5, 180), at(2, 5, 120), at(3, 5, 90)}, previous_target);
  EXPECT_EQ(decision.kind, Kind::kResolved);
  EXPECT_EQ(decision.target, previous_target);
}

TEST(DecideNow, ElectionBetweenRoundsSetsANewTarget) {
  const NowDecision decision = decide(3, {at(1, 6, 80), at(2, 6, 80), at(3, 5, 100)}, NowTarget{5, Lsn(100)});
  EXPECT_EQ(decision.kind, Kind::kResolved);
  EXPECT_EQ(decision.target, (NowTarget{6, Lsn(80)}));
}

TEST(DecideNow, TargetThatNoMemberHasIsLowered) {
  const NowDecision decision = decide(3, {at(2, 5, 60), at(3, 5, 60)}, NowTarget{5, Lsn(100)});
  EXPECT_EQ(decision.kind, Kind::kResolved);
  EXPECT_EQ(decision.target.lsn, Lsn(60));
}

TEST(DecideNow, InAJointMembershipBothHalvesCount) {
  wire::Membership joint{
      2, {{1, "", 0, 0}, {2, "", 0, 0}, {3, "", 0, 0}}, {{1, "", 0, 0}, {4, "", 0, 0}, {5, "", 0, 0}}, {}};
  std::vector<SafekeeperTimeline> responses{at(1, 5, 100), at(2, 5, 100), at(3, 5, 100)};
  for (SafekeeperTimeline& response : responses) response.membership.generation = 2;
  EXPECT_EQ(decide_now(joint, responses, {}).kind, Kind::kNoMajority);
  responses.push_back(at(4, 5, 100));
  EXPECT_EQ(decide_now(joint, responses, {}).kind, Kind::kNoMajority)
      << "a response from another generation must not count";
  responses.back().membership.generation = 2;
  responses.back().filling = true;
  EXPECT_EQ(decide_now(joint, responses, {}).kind, Kind::kNoMajority)
      << "a new member that is still copying WAL must not count";
  responses.back().filling = false;
  EXPECT_EQ(decide_now(joint, responses, {}).kind, Kind::kResolved);
  responses.back().flush_lsn = Lsn(60);
  EXPECT_EQ(decide_now(joint, responses, {}).kind, Kind::kWait)
      << "the caller must wait until a majority of the new members has the WAL";
}

// A safekeeper that has voted in term 6 must not count towards a majority for WAL of term 5. The unresponsive member 2
// may have adopted term 6 without the term 5 WAL that members 1 and 4 hold, and the next election would then choose
// member 2's log. The test AcceptorRule7.APromiseEndsTheCountingOfEarlierTerms covers the safekeeper's side.
TEST(DecideNow, MemberThatPromisedALaterTermDoesNotCount) {
  wire::Membership stable{
      3, {{1, "", 0, 0}, {2, "", 0, 0}, {4, "", 0, 0}}, {}, {{1, "", 0, 0}, {2, "", 0, 0}, {3, "", 0, 0}}};
  std::vector<SafekeeperTimeline> responses{at(1, 5, 100), at(4, 5, 100)};
  for (SafekeeperTimeline& response : responses) response.membership.generation = 3;
  EXPECT_EQ(decide_now(stable, responses, {}).kind, Kind::kResolved);
  responses.back().term = 6;
  EXPECT_EQ(decide_now(stable, responses, {}).kind, Kind::kWait);
  responses.front().commit_lsn = Lsn(100);
  EXPECT_EQ(decide_now(stable, responses, {}).kind, Kind::kResolved)
      << "the LSN must be resolved once a member reports it as committed";
}

// Covers every state of three members with positions 1 to 3 in log term 1 or 2, and every majority that may respond. A
// position counts as acknowledged when two members hold it in the same log term. The result must cover every
// acknowledged position of the highest term that acknowledged any, and must itself be held by a majority.
TEST(DecideNow, IsRightForEverySmallCluster) {
  std::vector<SafekeeperTimeline> states;
  for (uint64_t term = 1; term <= 2; ++term) {
    for (uint64_t lsn = 1; lsn <= 3; ++lsn) states.push_back(at(0, term, lsn));
  }
  int resolved = 0;
  for (const SafekeeperTimeline& a : states) {
    for (const SafekeeperTimeline& b : states) {
      for (const SafekeeperTimeline& c : states) {
        std::vector<SafekeeperTimeline> all{a, b, c};
        for (size_t i = 0; i < all.size(); ++i) all[i].safekeeper_id = i + 1;
        for (size_t unresponsive = 0; unresponsive <= 3; ++unresponsive) {
          std::vector<SafekeeperTimeline> responses;
          for (const SafekeeperTimeline& member : all) {
            if (member.safekeeper_id != unresponsive) responses.push_back(member);
          }
          const NowDecision decision = decide(3, responses);
          ASSERT_NE(decision.kind, Kind::kNoMajority);
          const auto members_with = [&](uint64_t term, Lsn lsn) {
            return std::ranges::count_if(all, [&](const auto& m) { return m.log_term == term && m.flush_lsn >= lsn; });
          };
          for (uint64_t lsn = 1; lsn <= 3; ++lsn) {
            if (members_with(decision.target.log_term, Lsn(lsn)) >= 2) {
              EXPECT_GE(decision.target.lsn, Lsn(lsn));
            }
          }
          if (decision.kind == Kind::kResolved) {
            ++resolved;
            EXPECT_GE(members_with(decision.target.log_term, decision.target.lsn), 2);
          }
        }
      }
    }
  }
  EXPECT_GT(resolved, 100);
}

}  // namespace
}  // namespace helium::clients
