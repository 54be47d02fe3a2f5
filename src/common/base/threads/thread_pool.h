// ThreadPool runs tasks that may block. It starts a new thread whenever a task arrives and no thread is idle, so a slow
// task does not delay the others. Tasks wait in a queue if the pool is at its limit or the system cannot create another
// thread. Idle threads never wake up by themselves.
//
// The class is thread safe.

#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>

#include "common/base/result.h"

namespace helium {

class ThreadPool {
 public:
  // Creates a pool without threads. A thread that runs out of tasks exits if `max_idle_threads` others are idle.
  explicit ThreadPool(size_t max_threads, size_t max_idle_threads = SIZE_MAX);
  // Waits for the running tasks and discards the queued ones. A task must not destroy its own pool.
  ~ThreadPool();
  ThreadPool(const ThreadPool&) = delete;
  ThreadPool& operator=(const ThreadPool&) = delete;

  // Starts threads until the pool has `count` of them, so that it keeps working when the system runs out of threads.
  // `count` must not exceed either limit of the pool. Returns kUnavailable if a thread cannot be created.
  Status reserve_threads(size_t count);

  // Queues `task`, which must not throw. The queue is unbounded, so the caller must limit how much it submits. If the
  // pool has no thread and cannot create one, the task waits until a later call creates one.
  void submit(std::function<void()> task);

 private:
  struct State;
  const std::shared_ptr<State> state_;  // Shared with the threads, which are detached.
};

}  // namespace helium
