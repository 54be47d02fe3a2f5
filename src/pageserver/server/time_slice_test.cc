// Goal: only a tenant that reads little gets short time slices, and setting one changes nothing else.

#include "pageserver/server/time_slice.h"

#include <gtest/gtest.h>
#include <sys/resource.h>

#include <thread>

namespace helium::pageserver {
namespace {

TEST(TimeSliceChoice, FollowsTheRateOfTheTenant) {
  TimeSliceChoice choice;
  const auto at = [](int ms) { return TimeSliceChoice::TimePoint(std::chrono::milliseconds(ms)); };
  EXPECT_EQ(choice.update(50'000, at(0)), TimeSlice::kShort);
  EXPECT_EQ(choice.update(50'064, at(1)), std::nullopt) << "a small burst is measured over a whole period";
  EXPECT_EQ(choice.update(50'090, at(50)), std::nullopt);
  EXPECT_EQ(choice.update(50'200, at(100)), TimeSlice::kDefault);
  EXPECT_EQ(choice.update(53'000, at(1100)), std::nullopt);
  EXPECT_EQ(choice.update(54'000, at(2100)), TimeSlice::kShort);
  EXPECT_EQ(choice.update(54'101, at(2101)), TimeSlice::kDefault) << "a large burst counts at once";
}

TEST(TimeSliceOfAThread, PreservesItsNiceValue) {
  std::jthread([] {
    ASSERT_EQ(setpriority(PRIO_PROCESS, 0, 19), 0);
    set_time_slice(TimeSlice::kShort);
    EXPECT_EQ(getpriority(PRIO_PROCESS, 0), 19);
  }).join();
}

}  // namespace
}  // namespace helium::pageserver
