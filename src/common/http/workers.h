// Workers is the thread pool of an HTTP server. A connection occupies a thread for as long as its client wants, so the
// pool starts a new thread whenever none is idle, and slow clients do not delay others. Connections are queued if there
// are already kMost threads or the system cannot create more. Idle threads beyond kLeast exit.
//
// The class is thread safe. The destructor waits for all tasks to finish.

#pragma once

#include <deque>
#include <functional>
#include <memory>

#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"

namespace helium::http {

class Workers {
 public:
  static constexpr size_t kLeast = 2, kMost = 512;

  Workers() {
    const MutexLock lock(shared_->mutex);
    for (size_t i = 0; i < kLeast; ++i) add_thread();
  }
  ~Workers() {
    MutexLock lock(shared_->mutex);
    shared_->stopping = true;
    shared_->changed.notify_all();
    shared_->changed.wait(lock, [this] { return shared_->threads == 0; });
  }

  void run(std::function<void()> task) {
    const MutexLock lock(shared_->mutex);
    shared_->tasks.push_back(std::move(task));
    if (shared_->threads < std::min(shared_->busy + shared_->tasks.size(), kMost)) add_thread();
    shared_->changed.notify_one();
  }

 private:
  struct Shared {
    Mutex mutex;
    CondVar changed;
    std::deque<std::function<void()>> tasks;
    size_t threads = 0, busy = 0;
    bool stopping = false;

    void work() {
      MutexLock lock(mutex);
      while (true) {
        changed.wait(lock, [this] { return stopping || !tasks.empty() || threads - busy > kLeast; });
        if (tasks.empty()) break;
        const std::function<void()> task = std::move(tasks.front());
        tasks.pop_front();
        ++busy;
        lock.unlock();
        task();
        lock.lock();
        --busy;
      }
      --threads;
      changed.notify_all();
    }
  };

  void add_thread() {
    Result<std::thread> thread = start_thread([shared = shared_] { shared->work(); });
    if (!thread) return;
    thread->detach();
    ++shared_->threads;
  }

  const std::shared_ptr<Shared> shared_ = std::make_shared<Shared>();
};

}  // namespace helium::http
