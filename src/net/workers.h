// Threads for work that blocks: made when all are busy, up to a number; beyond it work waits in line. Safe from any thread.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <vector>

#include "base/thread.h"

namespace helium::net {

class Workers {
 public:
  explicit Workers(size_t threads_max) : threads_max_(threads_max) {}
  // Waits for work that has begun, and drops the rest.
  ~Workers() {
    {
      const std::lock_guard lock(mutex_);
      ends_ = true;
    }
    changed_.notify_all();
    for (std::thread& thread : threads_) thread.join();
  }

  // The caller bounds the line.
  void add(std::function<void()> work) {
    const std::lock_guard lock(mutex_);
    if (ends_) return;
    line_.push_back(std::move(work));
    changed_.notify_one();
    if (line_.size() <= idle_ || threads_.size() == threads_max_) return;
    if (auto thread = start_thread([this] { serve(); })) threads_.push_back(std::move(*thread));
  }

 private:
  void serve() {
    std::unique_lock lock(mutex_);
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
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<std::function<void()>> line_;
  std::vector<std::thread> threads_;
  size_t idle_ = 0;
  bool ends_ = false;
};

}  // namespace helium::net
