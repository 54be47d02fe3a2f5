// Goal: no schedule of faults makes the WAL service lose or rewrite WAL that was reported as committed, send a reader
// any other WAL, or stall after the faults stop. The checkers would detect each of these.
// Method: seeded worlds (world.h). HELIUM_SIM_SEED=N replays a failure, HELIUM_SIM_TRACE=1 prints its events, and
// HELIUM_SIM_SCHEDULES=N runs N schedules. Schedules that once failed are listed in seeds.txt and always run.

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <fstream>
#include <random>
#include <sstream>

#include "common/base/testing/check_handler.h"
#include "common/base/log.h"
#include "common/base/testing/source_dir.h"
#include "common/base/testing/sanitized.h"
#include "safekeeper/sim/world.h"

namespace helium::sim {
namespace {

constexpr uint64_t kFixedSchedules = kSanitized ? 60 : 400, kNewSchedules = kSanitized ? 20 : 100;

uint64_t number_from(const char* variable, uint64_t otherwise) {
  const char* text = std::getenv(variable);
  return text != nullptr ? std::strtoull(text, nullptr, 10) : otherwise;
}

class WalSim : public testing::Test {
 protected:
  void SetUp() override {
    throw_on_failed_check();
    // Turn logging off, because the injected faults cause many expected errors.
    log::set_level(static_cast<log::Level>(static_cast<int>(log::Level::kError) + 1));
  }
  void TearDown() override { log::set_level(log::Level::kInfo); }

  Stats run_all(uint64_t first, uint64_t count) {
    Stats sum;
    for (uint64_t seed = first; seed < first + count; ++seed) {
      const Outcome outcome = run(seed);
      EXPECT_FALSE(outcome.violation.has_value()) << "HELIUM_SIM_SEED=" << seed << ": " << *outcome.violation;
      sum.add(outcome.stats);
      if (HasFailure()) break;
    }
    return sum;
  }
};

TEST_F(WalSim, FixedSchedulesViolateNoInvariant) {
  if (const uint64_t seed = number_from("HELIUM_SIM_SEED", 0); seed != 0) {
    run_all(seed, 1);
    return;
  }
  const Stats sum = run_all(1, number_from("HELIUM_SIM_SCHEDULES", kFixedSchedules));
  std::printf("%s\n", to_string(sum).c_str());
  if (kSanitized) return;
  // Check that the schedules exercise every kind of event often enough.
  EXPECT_GT(sum.commits, 3 * sum.schedules);
  EXPECT_GT(sum.elections, 2 * sum.schedules);
  EXPECT_GT(sum.crashes, 4 * sum.schedules);
  EXPECT_GT(sum.truncations, sum.schedules / 4);
  EXPECT_GT(sum.torn_pages, sum.schedules / 50);
  EXPECT_GT(sum.lost_dir_entries, sum.schedules);
  EXPECT_GT(sum.changes_done, sum.schedules / 10);
  EXPECT_GT(sum.skips, sum.schedules / 20);
  EXPECT_GT(sum.fences, sum.schedules / 4);
  EXPECT_GT(sum.lagging_histories, sum.schedules / 50);
  EXPECT_GT(sum.records_read, 10 * sum.schedules);
}

TEST_F(WalSim, LongSeriesOfFixedSchedulesViolatesNoInvariant) {
  run_all(1, 5 * kFixedSchedules);
  run_all(kSeedsWithTokens, kFixedSchedules);
}

TEST_F(WalSim, SchedulesWithTokensViolateNoInvariant) {
  if (std::getenv("HELIUM_SIM_SEED") != nullptr) return;
  const Stats sum = run_all(kSeedsWithTokens, number_from("HELIUM_SIM_SCHEDULES", kFixedSchedules / 5));
  EXPECT_GT(sum.commits, 2 * sum.schedules);
}

TEST_F(WalSim, NewSchedulesViolateNoInvariant) {
  if (std::getenv("HELIUM_SIM_SEED") != nullptr) return;
  const uint64_t first = uint64_t{std::random_device()()} * 1000 + 1000;
  std::printf("from HELIUM_SIM_SEED=%llu on\n", static_cast<unsigned long long>(first));
  run_all(first, kNewSchedules);
}

TEST_F(WalSim, SchedulesThatOnceFailedViolateNoInvariant) {
  std::ifstream seeds(source_path("src/safekeeper/sim/seeds.txt"));
  ASSERT_TRUE(seeds.is_open());
  for (std::string line; std::getline(seeds, line);) {
    std::istringstream words(line);
    uint64_t seed = 0;
    if (words >> seed) run_all(seed, 1);
  }
}

TEST_F(WalSim, SameSeedGivesTheSameRun) {
  for (uint64_t seed = 1; seed <= (kSanitized ? 2 : 5); ++seed) EXPECT_EQ(run(seed).fingerprint, run(seed).fingerprint);
}

}  // namespace
}  // namespace helium::sim
