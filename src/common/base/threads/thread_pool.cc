#include "common/base/threads/thread_pool.h"

#include <algorithm>
#include <deque>

#include "common/base/check.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"

namespace helium {

struct ThreadPool::State : std::enable_shared_from_this<State> {
  State(size_t max_threads, size_t max_idle_threads) : max_threads(max_threads), max_idle_threads(max_idle_threads) {}

  Status add_thread() REQUIRES(mutex) {
    HELIUM_ASSIGN(std::thread thread, start_thread([self = shared_from_this()] { self->run_tasks(); }));
    thread.detach();
    ++threads;
    return {};
  }

  void run_tasks() {
    MutexLock lock(mutex);
    while (!stopping) {
      if (queue.empty()) {
        if (threads - busy_threads > max_idle_threads) break;
        task_queued.wait(lock);
        continue;
      }
      std::function<void()> task = std::move(queue.front());
      queue.pop_front();
      ++busy_threads;
      lock.unlock();
      task();
      // Destroy the task before locking the mutex again, because the destructors of its captures may call into the
      // pool.
      task = nullptr;
      lock.lock();
      --busy_threads;
    }
    --threads;
    thread_exited.notify_all();
  }

  const size_t max_threads;
  const size_t max_idle_threads;
  Mutex mutex;
  CondVar task_queued;
  CondVar thread_exited;
  std::deque<std::function<void()>> queue GUARDED_BY(mutex);
  size_t threads GUARDED_BY(mutex) = 0;
  size_t busy_threads GUARDED_BY(mutex) = 0;
  bool stopping GUARDED_BY(mutex) = false;
};

ThreadPool::ThreadPool(size_t max_threads, size_t max_idle_threads)
    : state_(std::make_shared<State>(max_threads, max_idle_threads)) {}

ThreadPool::~ThreadPool() {
  // Receives the tasks that are still queued. It is declared before `lock`, so that the tasks are destroyed after the
  // mutex is unlocked.
  std::deque<std::function<void()>> discarded;
  MutexLock lock(state_->mutex);
  state_->stopping = true;
  state_->task_queued.notify_all();
  while (state_->threads > 0) state_->thread_exited.wait(lock);
  discarded.swap(state_->queue);
}

Status ThreadPool::reserve_threads(size_t count) {
  CHECK(count <= std::min(state_->max_threads, state_->max_idle_threads));
  const MutexLock lock(state_->mutex);
  while (state_->threads < count) HELIUM_TRY(state_->add_thread());
  return {};
}

void ThreadPool::submit(std::function<void()> task) {
  const MutexLock lock(state_->mutex);
  if (state_->stopping) return;
  state_->queue.push_back(std::move(task));
  const size_t needed_threads = std::min(state_->busy_threads + state_->queue.size(), state_->max_threads);
  while (state_->threads < needed_threads) {
    if (!state_->add_thread()) break;  // The task stays queued until an existing thread is free.
  }
  state_->task_queued.notify_one();
}

}  // namespace helium
