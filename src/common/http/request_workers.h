// A thread pool for blocking work. It starts a new thread when all threads are busy, up to a limit, and queues work
// beyond that. The class is thread safe.
#pragma once

#include <deque>
#include <functional>
#include <vector>

#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"

namespace helium::net {

class Workers {
 public:
  explicit Workers(size_t threads_max) : threads_max_(threads_max) {}
  // Waits for running work and discards queued work.
  ~Workers() {
    {
      const MutexLock lock(mutex_);
      ends_ = true;
    }
    changed_.notify_all();
    for (std::thread& thread : threads_) thread.join();
  }

  // Queues `work`. The queue is unbounded, so the caller must limit how much it adds.
  void add(std::function<void()> work) {
    const MutexLock lock(mutex_);
    if (ends_) return;
    line_.push_back(std::move(work));
    changed_.notify_one();
    if (line_.size() <= idle_ || threads_.size() == threads_max_) return;
    if (auto thread = start_thread([this] { serve(); })) threads_.push_back(std::move(*thread));
  }

 private:
  void serve() {
    MutexLock lock(mutex_);
    while (true) {
      ++idle_;
      changed_.wait(lock, [this] { return ends_ || !line_.empty(); });
      --idle_;
      if (ends_) return;
      const std::function<void()> work = std::move(line_.front());
      line_.pop_front();
      lock.unlock();
      work();
      lock.lock();
    }
  }

  const size_t threads_max_;
  Mutex mutex_;
  CondVar changed_;
  std::deque<std::function<void()>> line_;
  std::vector<std::thread> threads_;
  size_t idle_ = 0;
  bool ends_ = false;
};

}  // namespace helium::net
