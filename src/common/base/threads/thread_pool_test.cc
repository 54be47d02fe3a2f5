// Tests how ThreadPool grows, shrinks, queues tasks and stops.

#include "common/base/threads/thread_pool.h"

#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <latch>
#include <set>
#include <vector>

#include "common/base/threads/thread.h"

namespace helium {
namespace {

TEST(ThreadPool, BlockedTasksDoNotDelayOthers) {
  std::latch all_running(9);
  ThreadPool pool(8);
  for (int i = 0; i < 8; ++i) pool.submit([&] { all_running.arrive_and_wait(); });
  all_running.arrive_and_wait();
}

TEST(ThreadPool, TasksBeyondTheLimitRunInOrderOnTheSameThread) {
  std::vector<int> sequence;
  std::set<std::thread::id> threads;
  std::latch submitted(1);
  // ThreadSanitizer does not see the load that ends std::latch::wait(), because it is inside libstdc++.so.
  std::promise<void> done;
  ThreadPool pool(1);
  pool.submit([&] { submitted.wait(); });
  for (int i = 0; i < 4; ++i) {
    pool.submit([&, i] {
      sequence.push_back(i);
      threads.insert(std::this_thread::get_id());
    });
  }
  pool.submit([&] { done.set_value(); });
  submitted.count_down();
  done.get_future().wait();
  EXPECT_EQ(sequence, (std::vector{0, 1, 2, 3}));
  EXPECT_EQ(threads.size(), 1u);
}

TEST(ThreadPool, SurplusIdleThreadsExit) {
  static std::atomic<int> exited_threads;
  struct ExitCounter {
    ~ExitCounter() { ++exited_threads; }
  };
  exited_threads = 0;
  std::latch all_running(6);
  {
    ThreadPool pool(6, 2);
    for (int i = 0; i < 6; ++i) {
      pool.submit([&] {
        thread_local ExitCounter counter;
        all_running.arrive_and_wait();
      });
    }
    while (exited_threads < 4) std::this_thread::yield();
    simulate_thread_limit = true;
    EXPECT_TRUE(pool.reserve_threads(2)) << "two threads must remain";
    simulate_thread_limit = false;
  }
  while (exited_threads < 6) std::this_thread::yield();
}

TEST(ThreadPool, ReservedThreadsRunAllTasksWhenTheSystemHasNoThreads) {
  std::latch done(20);
  ThreadPool pool(8, 2), empty_pool(8);
  ASSERT_TRUE(pool.reserve_threads(2));
  simulate_thread_limit = true;
  const Status reserved = empty_pool.reserve_threads(1);
  for (int i = 0; i < 20; ++i) pool.submit([&] { done.count_down(); });
  done.wait();
  simulate_thread_limit = false;
  ASSERT_FALSE(reserved);
  EXPECT_EQ(reserved.error().code, ErrorCode::kUnavailable);
}

TEST(ThreadPool, ATaskWithoutAThreadRunsAfterTheNextSubmit) {
  std::latch done(2);
  ThreadPool pool(8);
  simulate_thread_limit = true;
  pool.submit([&] { done.count_down(); });
  simulate_thread_limit = false;
  pool.submit([&] { done.count_down(); });
  done.wait();
}

TEST(ThreadPool, TheDestructorWaitsForRunningTasksAndDiscardsQueuedOnes) {
  std::latch started(1);
  bool running_task_finished = false, queued_task_ran = false;
  {
    ThreadPool pool(1);
    pool.submit([&] {
      started.count_down();
      // Wait until the pool's destructor has begun. From then on submit() discards a task instead of queuing it, which
      // destroys the task's copy of `probe` and leaves a use count of 1.
      for (bool is_stopping = false; !is_stopping; std::this_thread::sleep_for(std::chrono::milliseconds(1))) {
        const auto probe = std::make_shared<int>();
        pool.submit([probe] {});
        is_stopping = probe.use_count() == 1;
      }
      running_task_finished = true;
    });
    pool.submit([&] { queued_task_ran = true; });
    started.wait();
  }
  EXPECT_TRUE(running_task_finished);
  EXPECT_FALSE(queued_task_ran);
}

}  // namespace
}  // namespace helium
