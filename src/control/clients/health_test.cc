// Goal: every way in which a branch loses redundancy gives a finding, and ordinary lag gives none.
// Method: two samples of a timeline with three members, written by hand.

#include "control/clients/health.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include "control/clients/shard_overview.h"

namespace helium::clients {
namespace {

using testing::HasSubstr;
using FindingKind = HealthFinding::Kind;

WalCopy copy_at(uint64_t flush_lsn, uint64_t commit_lsn, uint64_t log_term = 2) {
  return {WalCopy::State::kPresent, log_term, Lsn(flush_lsn), Lsn(commit_lsn)};
}

TimelineSample healthy_sample() {
  return {{{1, copy_at(800, 800)}, {2, copy_at(800, 800)}, {3, copy_at(800, 640)}}, {{true, IngestPosition{Lsn(800)}}}};
}

TEST(Health, AMemberThatHasTheWalButNotItsCommitLsnIsACopy) {
  const TimelineSample sample = healthy_sample();
  EXPECT_FALSE(awaits_progress(sample, sample));
  EXPECT_EQ(evaluate_timeline(sample, sample).wal_copies, 3u);
  EXPECT_TRUE(evaluate_timeline(sample, sample).findings.empty());
}

TEST(Health, ALostCopyIsAProblemAndAStoppedSafekeeperIsAWarning) {
  using enum WalCopy::State;
  for (const auto& [state, is_problem] :
       {std::pair(kMissing, true), {kDamaged, true}, {kUnreachable, false}, {kNotReady, false}}) {
    TimelineSample sample = healthy_sample();
    sample.copies[2] = {state};
    const TimelineHealth health = evaluate_timeline(sample, sample);
    EXPECT_EQ(health.wal_copies, 2u);
    ASSERT_EQ(health.findings.size(), 1u);
    EXPECT_EQ(health.findings[0].kind, FindingKind::kFewCopies);
    EXPECT_EQ(health.findings[0].is_problem, is_problem);
    EXPECT_THAT(health.findings[0].text, HasSubstr("safekeeper 2"));
  }
}

TEST(Health, TwoAbsentMembersOfThreeAreNoQuorum) {
  TimelineSample sample = healthy_sample();
  sample.copies[1] = {WalCopy::State::kMissing};
  sample.copies[3] = {WalCopy::State::kUnreachable};
  EXPECT_TRUE(evaluate_timeline(sample, sample).has(FindingKind::kNoQuorum));
}

TEST(Health, LaggingMemberCountsOnlyIfItMakesProgress) {
  TimelineSample first = healthy_sample();
  first.copies[3] = copy_at(400, 400);
  EXPECT_TRUE(awaits_progress(first, first));
  EXPECT_EQ(evaluate_timeline(first, first).wal_copies, 2u);

  TimelineSample latest = first;
  latest.copies[3] = copy_at(480, 400);
  EXPECT_FALSE(awaits_progress(first, latest));
  EXPECT_TRUE(evaluate_timeline(first, latest).findings.empty());
}

TEST(Health, ALongTailOfAnOlderTermIsNoCopy) {
  TimelineSample sample = healthy_sample();
  sample.copies[3] = copy_at(1600, 400, 1);
  EXPECT_EQ(evaluate_timeline(sample, sample).wal_copies, 2u);
}

TEST(Health, TwoSafekeepersGiveAWarningButOneIsNormal) {
  TimelineSample sample{{{1, copy_at(800, 800)}}};
  EXPECT_FALSE(evaluate_timeline(sample, sample).has(FindingKind::kFewCopies));
  sample.copies[2] = sample.copies[1];
  const TimelineHealth health = evaluate_timeline(sample, sample);
  ASSERT_TRUE(health.has(FindingKind::kFewCopies));
  EXPECT_FALSE(health.findings[0].is_problem);
}

TEST(Health, IngestIsStalledOnlyIfItLagsWithoutProgress) {
  TimelineSample first = healthy_sample();
  first.shards[0].ingest = {Lsn(400), "no space left"};
  ASSERT_TRUE(evaluate_timeline(first, first).has(FindingKind::kIngestStalled));
  EXPECT_THAT(evaluate_timeline(first, first).findings[0].text, HasSubstr("no space left"));

  TimelineSample last_progress = first;
  last_progress.shards[0].ingest->last_record_lsn = Lsn(408);
  EXPECT_TRUE(evaluate_timeline(first, last_progress).findings.empty());

  TimelineSample after_new_commit = healthy_sample();
  after_new_commit.copies[1] = after_new_commit.copies[2] = copy_at(1600, 1600);
  EXPECT_TRUE(evaluate_timeline(healthy_sample(), after_new_commit).findings.empty());
}

TEST(Health, EachShardCanBeDownOrStalledWhileASlowerOneMakesProgress) {
  TimelineSample first = healthy_sample();
  first.shards = {{true, IngestPosition{Lsn(80)}}, {false}, {true, IngestPosition{Lsn(400)}}, {false}};
  TimelineSample latest = first;
  latest.shards[0].ingest->last_record_lsn = Lsn(160);
  EXPECT_TRUE(awaits_progress(first, latest));
  const std::vector<HealthFinding> findings = evaluate_timeline(first, latest).findings;
  ASSERT_EQ(findings.size(), 2u);
  EXPECT_THAT(findings[0].text, HasSubstr("shards 1, 3, for which"));
  EXPECT_EQ(findings[1].kind, FindingKind::kIngestStalled);
  EXPECT_EQ(findings[1].shard, 2u);
}

TEST(ShardOverview, NoShardIsHealthyWithoutAReportOfItsOwn) {
  using enum ShardState;
  state::TenantConfig tenant;
  set_shard_map(tenant, {.epoch = 6, .splits = {0, 1, 1, 1, 6, 6, 6, 6}, .phase = SplitPhase::kCopying}, {1});
  std::vector<ShardStatus> reported;
  for (const ShardId& id : tenant.shard_ids()) reported.push_back({.id = id});
  tenant.shards[1].pageserver = 2;
  reported[2].error = "no space left";
  reported[3].missing_timelines = reported[4].missing_timelines = reported[5].unfiltered_bytes = 1;
  reported[6].id.split = 4;  // That split was canceled.
  std::vector<ShardState> states;
  for (const ShardOverview& each : summarize_shards(tenant, reported, {{1, true}, {2, false}}))
    states.push_back(each.state);
  EXPECT_EQ(states, (std::vector{kServing, kUnavailable, kDelayed, kUnknown, kCopying, kCopying, kCopying, kCopied}));
}

}  // namespace
}  // namespace helium::clients
