// Goal: under any sequence of jobs, cutoffs, crashes and changes of owner, a read returns either an error or what a
// store without garbage collection would return, and all data that was guaranteed to be retained can be read.
// Method: see schedule.h. HELIUM_ENGINE_SEED=N and HELIUM_ENGINE_SEEDS=COUNT select the schedules.

#include <gtest/gtest.h>

#include <cstdlib>

#include "common/base/log.h"
#include "common/base/testing/sanitized.h"
#include "pageserver/layer/testing/schedule.h"

namespace helium::layer::model {
namespace {

class EngineModel : public ::testing::Test {
 protected:
  EngineModel() { log::set_level(log::Level::kError); }
  ~EngineModel() override { log::set_level(log::Level::kInfo); }

  static uint64_t from_environment(const char* name, uint64_t fallback) {
    const char* text = std::getenv(name);
    return text != nullptr ? std::strtoull(text, nullptr, 10) : fallback;
  }

  static void run_seeds(uint64_t count, int steps, uint64_t first = 1) {
    first = from_environment("HELIUM_ENGINE_SEED", first);
    count = from_environment("HELIUM_ENGINE_SEEDS", count);
    Outcome sum;
    for (uint64_t seed = first; seed < first + count; ++seed) {
      const Schedule schedule{.seed = seed, .steps = steps, .has_splits = seed % 11 < 4, .is_encrypted = seed % 7 < 2};
      const Outcome outcome = run_schedule(schedule);
      EXPECT_EQ(outcome.violation, "") << "HELIUM_ENGINE_SEED=" << seed << " HELIUM_ENGINE_SEEDS=1";
      EXPECT_TRUE(seed % 20 != 0 || run_schedule(schedule) == outcome)
          << "seed " << seed << " gave a different outcome on a second run";
      for (const auto counter :
           {&Outcome::jobs, &Outcome::cutoffs, &Outcome::deletions, &Outcome::promotions, &Outcome::takeovers,
            &Outcome::reads, &Outcome::overtaken_jobs, &Outcome::narrowings, &Outcome::new_shards})
        sum.*counter += outcome.*counter;
    }
    std::printf(
        "%lu schedules: %lu jobs (%lu overtaken), %lu cutoffs, %lu deletions, %lu promotions, %lu take-overs, %lu databases read\n",
        count, sum.jobs, sum.overtaken_jobs, sum.cutoffs, sum.deletions, sum.promotions, sum.takeovers, sum.reads);
    std::printf("%lu narrowings, %lu new shards\n", sum.narrowings, sum.new_shards);
  }

  static void cut_everywhere(uint64_t seed, int steps, uint64_t stride) {
    const Outcome baseline = run_schedule({.seed = seed, .steps = steps, .no_random_failures = true});
    for (uint64_t cut = 0; cut < baseline.operations; cut += stride) {
      ASSERT_EQ(run_schedule({.seed = seed, .steps = steps, .no_random_failures = true, .cut_before = cut}).violation,
                "")
          << "seed " << seed << ", operation " << cut;
    }
    std::printf("seed %lu: %lu operations\n", seed, baseline.operations);
  }

  static void cut_a_varied_schedule(uint64_t stride) {
    constexpr int kSteps = 50;
    // Find the first seed whose schedule has enough jobs, GC cutoffs, deletions, promotions and takeovers.
    for (uint64_t seed = 1; seed < 1000; ++seed) {
      const Outcome outcome = run_schedule({.seed = seed, .steps = kSteps, .no_random_failures = true});
      if (outcome.jobs >= 15 && outcome.cutoffs >= 3 && outcome.deletions > 0 && outcome.promotions > 0 &&
          outcome.takeovers > 3)
        return cut_everywhere(seed, kSteps, stride);
    }
    FAIL() << "no seed produced a schedule with every kind of operation that this test needs";
  }
};

TEST_F(EngineModel, SchedulesPreserveAllRetainedData) { run_seeds(kSanitized ? 10 : 200, 120); }
TEST_F(EngineModel, LongSeriesOfShortSchedulesPreservesAllRetainedData) { run_seeds(1000, 120); }
// These are two tests so that they can run on two cores.
constexpr uint64_t kLongSchedules = kSanitized ? 100 : 5000;
TEST_F(EngineModel, LongSchedulesPreserveAllRetainedData) { run_seeds(kLongSchedules, 600); }
TEST_F(EngineModel, LongSchedulesWithOtherSeedsPreserveAllRetainedData) {
  run_seeds(kLongSchedules, 600, kLongSchedules + 1);
}

// Regression: the first upload of a timeline was interrupted and the disk was lost. The layers that had been uploaded
// then stayed in the object store forever, even after the timeline was deleted.
TEST_F(EngineModel, SchedulesThatOnceFailedPreserveAllRetainedData) {
  EXPECT_EQ(run_schedule({.seed = 27809}).violation, "");
}

// Regression: two empty partitions were joined while a level 0 job wrote a delta for each.
TEST_F(EngineModel, AJobOutlastsAJoinOfItsPartitions) { EXPECT_EQ(run_schedule({.seed = 1333}).violation, ""); }

// Regression: files were removed in hash table order, which made the schedule nondeterministic.
TEST_F(EngineModel, AScheduleThatWasNondeterministicRepeats) {
  const Outcome first = run_schedule({.seed = 89640});
  for (int again = 0; again < 5; ++again) EXPECT_TRUE(run_schedule({.seed = 89640}) == first);
}

TEST_F(EngineModel, APowerCutBeforeAnyOperationLosesNothing) { cut_a_varied_schedule(kSanitized ? 97 : 5); }

TEST_F(EngineModel, LongPowerCutsBeforeAnyOperationLoseNothing) {
  cut_a_varied_schedule(1);
  for (uint64_t seed = 1; seed <= (kSanitized ? 1 : 20); ++seed) cut_everywhere(seed, 120, 1);
}

TEST_F(EngineModel, EveryPlantedBugIsFound) {
  if (kSanitized) GTEST_SKIP() << "this tests the model, not the engine";
  for (int bug = 1; bug < static_cast<int>(Bug::kCount); ++bug) {
    const bool has_splits = static_cast<Bug>(bug) >= Bug::kForeignBlockIsRead;
    uint64_t seed = 0;
    std::string violation;
    while (violation.empty() && seed < 1000)
      violation = run_schedule({.seed = ++seed, .bug = static_cast<Bug>(bug), .has_splits = has_splits}).violation;
    EXPECT_NE(violation, "") << "bug " << bug;
    std::printf("bug %d, seed %lu: %.100s\n", bug, seed, violation.c_str());
  }
}

}  // namespace
}  // namespace helium::layer::model
