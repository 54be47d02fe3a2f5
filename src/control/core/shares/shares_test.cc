// Goal: one owner cannot occupy the threads that others need. Method: an owner's tasks block until they are released.
#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <latch>

#include "common/base/threads/thread_pool.h"
#include "common/state/error_codes.h"
#include "control/core/shares/request_shares.h"
#include "control/core/shares/work_queue.h"

namespace helium::control {
namespace {

TEST(WorkQueue, BlockedTasksOfOneOwnerDelayOnlyThatOwner) {
  std::latch release(1), first_two(2), all_done(10);
  std::atomic<int> started = 0;
  std::promise<void> other;
  constexpr TaskKind kKind{"test", 3, 2};
  std::optional<WorkQueue> queue;
  ThreadPool threads(10);
  queue.emplace(WorkQueue::Host{std::bind_front(&ThreadPool::submit, &threads)});
  for (int i = 0; i < 10; ++i) {
    queue->submit(kKind, "a", [&] {
      if (++started <= 2) first_two.count_down();
      release.wait();
      all_done.count_down();
    });
  }
  queue->submit_if_idle(kKind, "a", [&] { ++started; });
  queue->submit_if_idle(kKind, "b", [&] { other.set_value(); });
  first_two.wait();
  EXPECT_EQ(other.get_future().wait_for(std::chrono::seconds(60)), std::future_status::ready);
  EXPECT_EQ(started, 2);
  release.count_down();
  all_done.wait();
  EXPECT_EQ(started, 10);
}

TEST(RequestShares, AnOwnerGetsItsShareAndLessWhenTheServerIsBusy) {
  RequestShares shares(16, 4);
  std::vector<RequestShares::Slot> slots;
  const auto take_all = [&](const std::string& owner) {
    for (int count = 0;; ++count) {
      const Result<RequestShares::Slot> slot = shares.acquire(owner);
      if (!slot) return slot.error().code == kTooManyRequests ? count : -1;
      slots.push_back(*slot);
    }
  };
  EXPECT_EQ(take_all("a"), 4);
  EXPECT_EQ(take_all("b"), 4);
  EXPECT_EQ(take_all("c"), 2);
  slots.clear();
  EXPECT_EQ(take_all("c"), 4);
}

}  // namespace
}  // namespace helium::control
