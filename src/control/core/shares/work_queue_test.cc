// Goal: each reconciler runs at its interval whatever the others do, and its status tells the truth.

#include "control/core/shares/work_queue.h"

#include <gtest/gtest.h>
#include <latch>
#include <thread>

namespace helium::control {

TEST(WorkQueue, AHungOrFailingReconcilerIsReportedAndDelaysNoOther) {
  using namespace std::chrono_literals;
  WorkQueue::Time now;
  std::vector<std::function<void()>> tasks;
  WorkQueue queue({[&](WorkQueue::Task task) { tasks.push_back(task); }, [&] { return now; }});
  std::latch started(1), release(1);
  queue.add_reconciler("hung", 1s, [&] { return started.count_down(), release.wait(), Status(); });
  const std::jthread hung(tasks[0]);
  const std::shared_ptr<void> at_end(nullptr, [&](void*) { release.count_down(); });
  started.wait();
  queue.add_reconciler("flaky", 5s, [runs = 0]() mutable -> Status {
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

TEST(WorkQueue, OwnersTakeTurnsWithinAKindAndOtherKindsDoNotWait) {
  std::deque<WorkQueue::Task> tasks;
  WorkQueue queue({[&](WorkQueue::Task task) { tasks.push_back(task); }});
  std::string order;
  for (const char* owner : {"a", "a", "a", "b", "b"}) queue.submit({"slow", 1}, owner, [&, owner] { order += owner; });
  queue.submit({"other"}, "a", [&] { order += "x"; });
  EXPECT_EQ(tasks.size(), 2u);
  for (; !tasks.empty(); tasks.pop_front()) tasks.front()();
  EXPECT_EQ(order, "axbaba");
}

}  // namespace helium::control
