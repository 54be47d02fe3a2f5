// Tests PeriodicTask. Some tests use an interval of one hour, so they hang if stopping the task fails to interrupt its
// sleep.

#include "common/base/threads/periodic_task.h"

#include <gtest/gtest.h>

#include <atomic>
#include <memory>

namespace helium {
namespace {

using FirstRun = PeriodicTask::FirstRun;

TEST(PeriodicTask, RepeatsUntilItIsDestroyed) {
  const auto calls = std::make_shared<std::atomic<int>>(0);
  PeriodicTask task(std::chrono::milliseconds(1), FirstRun::kAfterInterval, [calls] { ++*calls; });
  while (*calls < 3) std::this_thread::yield();
  task = {};
  EXPECT_EQ(calls.use_count(), 1) << "the thread still owns the function";
}

TEST(PeriodicTask, RunsBeforeTheFirstIntervalOnlyOnRequest) {
  for (const FirstRun first_run : {FirstRun::kAfterInterval, FirstRun::kImmediately}) {
    int calls = 0;
    {
      const PeriodicTask task(std::chrono::hours(1), first_run, [&] { ++calls; });
    }
    EXPECT_EQ(calls, first_run == FirstRun::kImmediately ? 1 : 0);
  }
}

TEST(PeriodicTask, AStopTokenEndsTheThread) {
  std::stop_source stop;
  const auto owned = std::make_shared<int>();
  const PeriodicTask task(std::chrono::hours(1), FirstRun::kAfterInterval, [owned] {}, stop.get_token());
  EXPECT_EQ(owned.use_count(), 2);
  stop.request_stop();
  while (owned.use_count() > 1) std::this_thread::yield();
}

TEST(PeriodicTask, SleepReportsWhetherItWasStopped) {
  std::stop_source stop;
  EXPECT_TRUE(sleep_unless_stopped(stop.get_token(), std::chrono::milliseconds(1)));
  stop.request_stop();
  EXPECT_FALSE(sleep_unless_stopped(stop.get_token(), std::chrono::hours(1)));
}

}  // namespace
}  // namespace helium
