// Goal: overload, a slow disk and a pause of the machine do not look like a hang.

#include "common/process/hang_watch.h"

#include <gtest/gtest.h>

namespace helium::process {
namespace {

using namespace std::chrono_literals;

TEST(HangWatch, CountsOnlyTheTimeInWhichTheProcessCouldWork) {
  HangWatch watch;
  HangWatch::Clock::time_point now;
  watch.on_progress(now);
  EXPECT_EQ(watch.on_no_progress(now += 1s, ProcessState::kSleeping), 1s);
  EXPECT_EQ(watch.on_no_progress(now += 3s, ProcessState::kRunnable), 1500ms);
  EXPECT_EQ(watch.on_no_progress(now += 1h, ProcessState::kStopped), 5500ms);
  EXPECT_EQ(watch.on_no_progress(now += 1s, ProcessState::kWaitsForDisk), 0s);
}

}  // namespace
}  // namespace helium::process
