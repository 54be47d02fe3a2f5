// Goal: an agent counts as hung only for time in which it was watched and its heartbeat did not change.

#include "control/hung_agents.h"

#include <gtest/gtest.h>

namespace helium::control {
namespace {

TEST(HeartbeatWatch, CountsOnlyWatchedTimeWithoutAChange) {
  using std::chrono::seconds;
  using Beat = HeartbeatWatch::Beat;
  HeartbeatWatch watch;
  const auto at = [&](int second, std::optional<Beat> beat) {
    return watch.observe(HeartbeatWatch::Clock::time_point(seconds(second)), beat);
  };
  EXPECT_EQ(at(100, Beat{7, 50}), seconds(0));
  EXPECT_EQ(at(101, Beat{7, 50}), seconds(1));
  EXPECT_EQ(at(900, Beat{7, 50}), seconds(3)) << "the whole machine was paused";
  EXPECT_EQ(at(901, Beat{7, 40}), seconds(0)) << "the wall clock was set back";
  EXPECT_EQ(at(902, Beat{8, 40}), seconds(0)) << "a new agent found the file of the old one";
  EXPECT_EQ(at(903, std::nullopt), seconds(0));
  EXPECT_EQ(at(904, std::nullopt), seconds(0)) << "an agent of an earlier release has no heartbeat";
}

}  // namespace
}  // namespace helium::control
