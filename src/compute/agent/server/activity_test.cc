#include "compute/agent/server/activity.h"

#include <gtest/gtest.h>

namespace helium::agent {
namespace {

TEST(IdleTracker, PollsAreRareWithoutClientsButDoNotDelayTheSuspension) {
  for (const bool has_sessions : {false, true}) {
    IdleTracker tracker;
    int polls = 0, seconds = 0;
    for (; seconds < 300; seconds += static_cast<int>(tracker.poll_interval_seconds(300, false)), ++polls) {
      tracker.observe(IdleTracker::Clock::time_point(std::chrono::seconds(seconds)), {{}, "1", has_sessions});
      EXPECT_EQ(tracker.poll_interval_seconds(300, true), 10);
    }
    EXPECT_EQ(seconds, 300);
    EXPECT_EQ(polls, has_sessions ? 30 : 7);
  }
}

}  // namespace
}  // namespace helium::agent
