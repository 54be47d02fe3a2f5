// Goal: every commit is uploaded within the interval, whichever members are down, and normally by one member only.
// Method: a seeded model of three members that tick once a second and share nothing but the store.

#include "safekeeper/wal/upload_schedule.h"

#include <gtest/gtest.h>

#include <map>
#include <random>

namespace helium::safekeeper {
namespace {

constexpr Age kScheduleInterval{60'000};
const Lsn kScheduleStart(1000);

enum class ScheduleBug {
  kNone,
  kOnlyFirstRankUploads,
  kAssumesOthersUploadedAll,  // A member that finds any progress in the store takes all its WAL as uploaded.
};

struct ScheduleOutcome {
  Age max_age{0};  // The highest age that a commit reached before it was uploaded.
  bool has_understated_lag = false;
  int puts = 0;
};

ScheduleOutcome run_schedule_model(uint64_t seed, size_t first_running_rank, ScheduleBug bug = ScheduleBug::kNone) {
  std::mt19937_64 random(seed);
  ManualTime time;
  std::vector<UploadSchedule> members(3, UploadSchedule(kScheduleStart, kScheduleInterval, time.now()));
  std::map<Lsn, TimeSource::TimePoint> missing;  // The commits that the store lacks.
  Lsn commit_lsn = kScheduleStart, stored_lsn = kScheduleStart;
  const uint64_t seconds_per_commit = 1 + seed % 40;
  ScheduleOutcome outcome;
  for (int second = 0; second < 1200; ++second) {
    time.advance(Age(500));
    if (random() % seconds_per_commit == 0) missing[commit_lsn = commit_lsn + 8] = time.now();
    time.advance(Age(500));
    const Age age = missing.empty() ? Age(0) : std::chrono::ceil<Age>(time.now() - missing.begin()->second);
    outcome.max_age = std::max(outcome.max_age, age);
    for (size_t rank = first_running_rank; rank < members.size(); ++rank) {
      UploadSchedule& member = members[rank];
      member.on_commit(commit_lsn, time.now());
      outcome.has_understated_lag |= !missing.empty() && member.lag(time.now()) < age;
      if (!member.is_due(rank, time.now()) || (bug == ScheduleBug::kOnlyFirstRankUploads && rank > 0)) continue;
      const bool sees_progress = stored_lsn > member.uploaded_lsn();
      member.on_uploaded(bug == ScheduleBug::kAssumesOthersUploadedAll && sees_progress ? commit_lsn : stored_lsn);
      if (!member.is_due(rank, time.now())) continue;
      member.on_uploaded(stored_lsn = commit_lsn);
      missing.clear();
      ++outcome.puts;
    }
  }
  return outcome;
}

TEST(UploadSchedule, CommitsAreUploadedInTimeAndTheLagIsNeverUnderstated) {
  for (uint64_t seed = 0; seed < 40; ++seed) {
    for (size_t first_running_rank = 0; first_running_rank < 3; ++first_running_rank) {
      const ScheduleOutcome outcome = run_schedule_model(seed, first_running_rank);
      EXPECT_LE(outcome.max_age, Age(49'000)) << seed;
      EXPECT_FALSE(outcome.has_understated_lag) << seed;
      EXPECT_LE(outcome.puts, 1200 / 30) << seed;
    }
  }
}

TEST(UploadSchedule, TheModelFindsEveryPlantedBug) {
  EXPECT_GT(run_schedule_model(0, 1, ScheduleBug::kOnlyFirstRankUploads).max_age, kScheduleInterval);
  EXPECT_TRUE(run_schedule_model(0, 0, ScheduleBug::kAssumesOthersUploadedAll).has_understated_lag);
}

TEST(UploadSchedule, ALaterRankUploadsABacklogOnlyWhenTheSegmentsStopArriving) {
  ManualTime time;
  UploadSchedule schedule(kScheduleStart, kScheduleInterval, time.now());
  schedule.on_commit(Lsn(1 << 30), time.now());
  schedule.make_urgent(time.now());
  for (uint64_t segno = 1; segno < 20; ++segno) {
    schedule.on_segments_uploaded(Lsn(segno << 24), time.now());
    time.advance(Age(15'000));
    EXPECT_TRUE(schedule.is_due(0, time.now()));
    EXPECT_FALSE(schedule.is_due(1, time.now()));
  }
  schedule.on_segments_uploaded(schedule.uploaded_lsn(), time.now());
  time.advance(Age(5000));
  EXPECT_TRUE(schedule.is_due(1, time.now()));
  EXPECT_FALSE(schedule.is_due(2, time.now()));
}

TEST(UploadSchedule, UrgentWalIsDueByRankAndAnIdleTimelineNever) {
  ManualTime time;
  UploadSchedule schedule(kScheduleStart, kScheduleInterval, time.now());
  schedule.on_commit(kScheduleStart + 8, time.now());
  EXPECT_FALSE(schedule.is_due(0, time.now()));
  schedule.make_urgent(time.now());
  EXPECT_TRUE(schedule.is_due(0, time.now()));
  EXPECT_FALSE(schedule.is_due(1, time.now()));
  time.advance(kUrgentUploadStep);
  schedule.make_urgent(time.now());
  EXPECT_TRUE(schedule.is_due(1, time.now()));
  schedule.on_uploaded(kScheduleStart + 8);
  time.advance(10 * kScheduleInterval);
  schedule.on_commit(kScheduleStart + 8, time.now());
  schedule.make_urgent(time.now());
  EXPECT_FALSE(schedule.is_due(0, time.now()));
  EXPECT_EQ(schedule.lag(time.now()), Age(0));
}

}  // namespace
}  // namespace helium::safekeeper
