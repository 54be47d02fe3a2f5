// Goal: each reconciler runs at its interval whatever the others do, and its status tells the truth.

#include "control/core/shares/reconciler_queue.h"

#include <gtest/gtest.h>

namespace helium::control {

TEST(ReconcilerQueue, AHungOrFailingReconcilerIsReportedAndDelaysNoOther) {
  using namespace std::chrono_literals;
  ReconcilerQueue::Time now;
  std::vector<std::function<void()>> tasks;
  ReconcilerQueue queue([&](std::function<void()> task) { tasks.push_back(task); }, [&] { return now; });
  queue.add("hung", 1s, [] { return Status(); });
  queue.start_due();  // The test never runs this task.
  queue.add("flaky", 5s, [runs = 0]() mutable -> Status {
    if (++runs == 1) throw std::runtime_error("thrown");
    return runs == 2 ? fail(ErrorCode::kIo, "failed") : Status();
  });
  for (const char* error : {"thrown", "failed", ""}) {
    queue.start_due();
    ASSERT_EQ(tasks.size(), 2u);
    tasks.back()();
    tasks.pop_back();
    now += 4s;
    queue.start_due();
    EXPECT_EQ(tasks.size(), 1u);
    EXPECT_EQ(queue.statuses()[1].error, error);
    EXPECT_EQ(queue.statuses()[1].seconds_since_run, 4);
    now += 1s;
  }
  EXPECT_EQ(queue.statuses()[0].running_seconds, 15);
  EXPECT_FALSE(queue.statuses()[0].seconds_since_run);
}

}  // namespace helium::control
