#include "node/supervisor/supervisor.h"

#include <gtest/gtest.h>

namespace helium::supervisor {
namespace {

using namespace std::chrono_literals;

TEST(RestartSchedule, SlowsDownADaemonThatKeepsExitingAndForgetsThatAfterAGoodRun) {
  RestartSchedule schedule;
  RestartSchedule::Clock::time_point now;
  int starts = 0;
  for (const auto end = now + 60s; now < end; now += 10ms) {
    if (!schedule.is_due(now)) continue;
    schedule.record_start(now);
    ++starts;
  }
  EXPECT_EQ(starts, 12);
  now += 60s;
  EXPECT_TRUE(schedule.is_due(now));
  schedule.record_start(now);
  EXPECT_TRUE(schedule.is_due(now + 250ms));
}

}  // namespace
}  // namespace helium::supervisor
