#include "control/features/merges/merge_request.h"

#include <gtest/gtest.h>

#include <functional>
#include <random>

#include "common/state/error_codes.h"
#include "control/features/merges/merge_store.h"

namespace helium::merges {
namespace {

using enum RequestStatus;

const TimelineId kTargetTimeline{{1}};

Plan plan_at(uint64_t lsn) {
  return {.source = {{{9}}, {{2}}, Lsn(lsn)}, .base = {{{9}}, {{2}}, Lsn(8)}, .target_timeline = kTargetTimeline};
}

json result_with(const char* outcome, const std::string& script = "", int conflicts = 0) {
  return {{"outcome", outcome},
          {"scripts", {{"before", script}, {"after", ""}}},
          {"totals", {{"conflicts", conflicts}, {"unresolved", 0}}},
          {"problems", json::array({{{"kind", "conflicts"}, {"message", "a conflict"}}})}};
}

state::TimelineConfig target_branch(bool is_protected) {
  state::TimelineConfig target{.id = kTargetTimeline};
  target.branch.is_protected = is_protected;
  return target;
}

class MergeRequests : public testing::Test {
 protected:
  void prepare(uint64_t lsn = 16, const std::string& script = "", int conflicts = 0) {
    ASSERT_TRUE(record_plan(request_, request_.run, plan_at(lsn)));
    ASSERT_TRUE(record_rehearsal(request_, request_.run, result_with("ready", script, conflicts), "job"));
    ASSERT_EQ(request_.status, kReady);
  }
  void approve_now() { ASSERT_TRUE(approve(request_, request_.revision, {"admin", 1})); }
  void start_merge() {
    ASSERT_TRUE(request_merge(request_, request_.revision, false, "member"));
    ASSERT_TRUE(record_merge_start(request_, request_.run, target_branch(false)));
  }

  MergeRequest request_;
};

TEST_F(MergeRequests, AProtectedTargetNeedsAnApprovalOfTheCurrentRevision) {
  prepare();
  EXPECT_EQ(request_merge(request_, 1, true, "member").error().code, kPermissionDenied);
  EXPECT_EQ(approve(request_, 2, {}).error().code, kObjectConflict);
  approve_now();
  EXPECT_TRUE(request_merge(request_, 1, true, "member"));
}

TEST_F(MergeRequests, AHintNamesACommandThatAcceptsAMigration) {
  const auto hint_for = [](RequestKind kind, bool has_table) {
    MergeRequest request;
    request.kind = kind;
    if (has_table) request.tables = {"t"};
    json result = result_with("blocked");
    result["problems"][0]["hint"] = "Pass it with --migration FILE.";
    EXPECT_TRUE(record_rehearsal(request, request.run, result, "job"));
    return request.result["problems"][0].value("hint", "");
  };
  EXPECT_EQ(hint_for(RequestKind::kMerge, false), "Pass it with --migration FILE.");
  EXPECT_EQ(hint_for(RequestKind::kMerge, true), "Pass it with --migration FILE and without --table.");
  EXPECT_EQ(hint_for(RequestKind::kRestoreTable, true), "Pass it with 'helium undo transaction --migration FILE'.");
}

TEST_F(MergeRequests, AnUpdateThatChangesNothingKeepsTheApproval) {
  prepare(16, "CREATE TABLE t ()");
  approve_now();
  ASSERT_TRUE(change_choices(request_, {}));
  EXPECT_EQ(request_.status, kReady);
  ASSERT_TRUE(request_update(request_));
  prepare(16, "CREATE TABLE t ()");
  EXPECT_TRUE(request_.is_approved());
}

TEST_F(MergeRequests, TheBaseIsChosenAgainWhenAnUnclearOneIsNoLongerAccepted) {
  request_.choices.accepted = {kUnclearBase};
  prepare();
  ASSERT_FALSE(request_.needs_new_plan);
  ASSERT_TRUE(change_choices(request_, {}));
  EXPECT_TRUE(request_.needs_new_plan);
}

TEST_F(MergeRequests, AResolutionWithoutAConflictCannotBeApproved) {
  request_.choices.resolutions = {{"gone", {"1", "edit"}}, {"used", {"1", "source"}}};
  prepare();
  approve_now();
  json result = result_with("ready");
  result["unused_resolutions"] = {"gone"};
  ASSERT_TRUE(request_update(request_) && record_plan(request_, request_.run, plan_at(16)));
  ASSERT_TRUE(record_rehearsal(request_, request_.run, result, "job"));
  EXPECT_EQ(request_.choices.resolutions.size(), 1);
  EXPECT_TRUE(request_.choices.resolutions.contains("used"));
  EXPECT_FALSE(request_.is_approved());
}

TEST_F(MergeRequests, AnApprovalToDiscardConflictsDoesNotOutlastThem) {
  request_.choices.default_choice = "target";
  prepare();
  approve_now();
  ASSERT_TRUE(request_update(request_));
  prepare();
  EXPECT_FALSE(request_.is_approved());
}

TEST_F(MergeRequests, AnotherDiffOfTheSameStatesIsAnotherRevision) {
  const auto rehearse = [&](const char* diff_digest) {
    json result = result_with("ready");
    result["diff_digest"] = diff_digest;
    ASSERT_TRUE(request_update(request_) && record_plan(request_, request_.run, plan_at(16)));
    ASSERT_TRUE(record_rehearsal(request_, request_.run, result, "job"));
  };
  rehearse("reviewed");
  approve_now();
  const std::string reviewed = request_.digest();
  rehearse("reviewed");
  EXPECT_TRUE(request_.is_approved());
  rehearse("other");
  EXPECT_FALSE(request_.is_approved());
  EXPECT_NE(request_.digest(), reviewed);
  EXPECT_EQ(approve(request_, 1, {}).error().code, kObjectConflict);
}

TEST_F(MergeRequests, EveryChangeOfWhatWouldBeMergedVoidsTheApproval) {
  const auto update = [&](uint64_t lsn, const char* script, int conflicts) {
    ASSERT_TRUE(request_update(request_));
    prepare(lsn, script, conflicts);
  };
  const auto choose = [&](Choices choices) {
    ASSERT_TRUE(change_choices(request_, std::move(choices)));
    prepare(24, "generated", 1);
  };
  const std::function<void()> changes[] = {
      [&] { update(24, "", 0); },
      [&] { update(24, "generated", 0); },
      [&] { choose({.resolutions = {{"id", {"v", "source"}}}}); },
      [&] { choose({.resolutions = {{"id", {"v", "target"}}}}); },
      [&] { choose({.migration = "DROP TABLE t"}); },
      [&] { choose({.migration = "DROP TABLE t", .has_rows_after_migration = true}); },
      [&] { choose({.accepted = {"missed_rows"}}); },
      [&] { choose({.default_choice = "source"}); },
      [&] { update(24, "generated", 2); }};
  prepare();
  for (const auto& change : changes) {
    approve_now();
    const int64_t reviewed = request_.revision;
    change();
    EXPECT_FALSE(request_.is_approved()) << &change - changes;
    EXPECT_FALSE(request_merge(request_, reviewed, false, "member")) << &change - changes;
  }
}

TEST_F(MergeRequests, TheStartOfAMergeChecksTheTargetAgain) {
  prepare();
  ASSERT_TRUE(request_merge(request_, 1, false, "member"));
  EXPECT_FALSE(record_merge_start(request_, request_.run, target_branch(true)));
  EXPECT_FALSE(record_merge_start(request_, request_.run, {.id = {{3}}}));
  EXPECT_FALSE(request_.may_have_committed);
  ASSERT_TRUE(record_failure(request_, request_.run, "the target is protected"));
  EXPECT_EQ(request_.status, kReady);
}

TEST_F(MergeRequests, TheOutcomeOfAnOvertakenJobIsIgnored) {
  const int64_t old_run = request_.run;
  ASSERT_TRUE(request_update(request_));
  EXPECT_EQ(record_plan(request_, old_run, plan_at(16)).error().code, ErrorCode::kCanceled);
  EXPECT_FALSE(record_failure(request_, old_run, "late"));
  EXPECT_EQ(request_.status, kPreparing);
}

TEST_F(MergeRequests, AMergeThatMayHaveCommittedEndsOnlyWithTheTargetsResponse) {
  prepare();
  start_merge();
  ASSERT_TRUE(request_close(request_));
  ASSERT_TRUE(record_failure(request_, request_.run, "connection lost"));
  EXPECT_FALSE(request_update(request_));
  ASSERT_EQ(request_.status, kMerging);
  MergeRequest not_committed = request_;
  ASSERT_TRUE(record_verification(not_committed, request_.run, false, 5));
  EXPECT_EQ(not_committed.status, kClosed);
  ASSERT_TRUE(record_verification(request_, request_.run, true, 5));
  EXPECT_EQ(request_.status, kMerged);
  EXPECT_EQ(request_.error, "");
}

TEST_F(MergeRequests, ARequestIsStoredWithAllItsFields) {
  request_.kind = RequestKind::kRevertMerge;
  request_.choices.resolutions["id"] = {"v", "edit", {{"price", nullptr}}};
  prepare(16, "SELECT 1");
  approve_now();
  start_merge();
  const std::string text = encode_request(request_);
  const MergeRequest decoded = decode_request(text).value();
  EXPECT_EQ(encode_request(decoded), text);
  EXPECT_TRUE(decoded.choices == request_.choices && decoded.plan->source == request_.plan->source);
  EXPECT_TRUE(decoded.is_approved() && decoded.may_have_committed && decoded.status == kMerging);
  for (size_t size = 0; size < text.size(); size += 7) EXPECT_FALSE(decode_request(text.substr(0, size)));
}

// Interleaves the requests of users with a job that can crash between any two of its steps.
TEST(MergeRequestModel, AMergeCommitsAtMostOnceOnlyAsApprovedAndTheStatusShowsIt) {
  int merged = 0;
  for (unsigned seed = 0; seed < 300; ++seed) {
    SCOPED_TRACE(seed);
    std::mt19937 random(seed);
    MergeRequest request;
    std::optional<MergeRequest> job, approved;
    int step = 0, commits = 0;
    const auto run_step = [&]() -> bool {  // Returns false when the job ends.
      const int64_t run = job->run;
      if (job->status == kPreparing) {
        if (step == 0)
          return bool(record_plan(request, run, job->needs_new_plan ? plan_at(16 + 8 * (random() % 2)) : *job->plan));
        (void)record_rehearsal(request, run, result_with(random() % 5 != 0 ? "ready" : "blocked"), "job");
      } else if (job->may_have_committed) {
        (void)record_verification(request, run, commits > 0, 1);
      } else if (step == 0) {
        return bool(record_merge_start(request, run, target_branch(true)));
      } else if (step == 1) {
        ++commits;
        EXPECT_TRUE(approved && approved->choices == job->choices && approved->plan->source == job->plan->source);
        return true;
      } else {
        (void)record_merge_result(request, run, result_with("merged"), "job", 1);
      }
      return false;
    };
    for (int round = 0; round < 150 && request.is_open(); ++round) {
      switch (random() % 16) {
        case 0: (void)request_update(request); break;
        case 1: (void)change_choices(request, {.migration = std::to_string(random() % 3)}); break;
        case 2: (void)(random() % 10 == 0 ? request_close(request) : request_cancel(request)); break;
        case 3:
        case 4:
          if (approve(request, request.revision, {})) approved = request;
          break;
        case 5:
        case 6: (void)request_merge(request, request.revision, true, "member"); break;
        case 7:
        case 8:
          if (job && random() % 2 == 0) (void)record_failure(request, job->run, "an error");
          job.reset();
          break;
        default:
          if (!job && request.needs_job()) {
            job = request;
            step = 0;
          } else if (job && !run_step()) {
            job.reset();
          } else {
            ++step;
          }
      }
      ASSERT_LE(commits, 1);
      ASSERT_TRUE(request.status == kMerging || (commits == 1) == (request.status == kMerged));
    }
    merged += commits;
  }
  EXPECT_GT(merged, 50);
}

}  // namespace
}  // namespace helium::merges
