// Goal: only the assigned compute commits, nothing ends it by mistake, and it runs on one node after the faults.
// Method: seeded schedules of the real protocol. Planted bugs show that the checks can fail.

#include "control/sim/endpoint_simulation.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

namespace helium::control_sim {
namespace {

constexpr uint32_t kEndpointSchedules = 5'000;

void run_endpoint_schedules(uint32_t count) {
  uint32_t eventful = 0;
  for (uint32_t seed = 0; seed < count; ++seed) {
    const EndpointOutcome outcome = simulate_endpoint(seed);
    ASSERT_EQ(outcome.violation, "") << "seed " << seed;
    eventful += outcome.commits > 2 && outcome.moves > 0 && outcome.fences > 0 && outcome.late_orders > 0;
  }
  EXPECT_GT(eventful, count / 4);
}

TEST(EndpointModel, SchedulesKeepTheInvariants) { run_endpoint_schedules(kEndpointSchedules); }
TEST(EndpointModel, LongSeriesKeepsTheInvariants) { run_endpoint_schedules(200'000); }

TEST(EndpointModel, EachPlantedBugIsFound) {
  for (int bug = 1; bug < static_cast<int>(EndpointBug::kCount); ++bug) {
    std::string violation;
    uint32_t seed = 0;
    while (violation.empty() && seed < kEndpointSchedules)
      violation = simulate_endpoint(seed++, EndpointBug(bug)).violation;
    EXPECT_NE(violation, "") << "planted bug " << bug << " was not found";
    fmt::print("planted bug {}, seed {}: {}\n", bug, seed - 1, violation);
  }
}

}  // namespace
}  // namespace helium::control_sim
