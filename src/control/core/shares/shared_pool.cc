#include "control/core/shares/shared_pool.h"

namespace helium::control {

SharedPool::SharedPool(size_t max_threads, size_t threads_per_owner)
    : threads_per_owner_(threads_per_owner), threads_(max_threads, /*max_idle_threads=*/threads_per_owner + 1) {}

SharedPool::~SharedPool() {
  const MutexLock lock(mutex_);
  is_stopping_ = true;
}

void SharedPool::submit(const std::string& owner, std::function<void()> task) {
  const MutexLock lock(mutex_);
  if (Share& share = shares_[owner]; share.running >= threads_per_owner_)
    share.queued.push_back(std::move(task));
  else
    start(owner, std::move(task));
}

void SharedPool::submit_if_idle(const std::string& owner, std::function<void()> task) {
  const MutexLock lock(mutex_);
  if (!shares_.contains(owner)) start(owner, std::move(task));
}

void SharedPool::start(const std::string& owner, std::function<void()> task) {
  if (is_stopping_) return;
  ++shares_[owner].running;
  threads_.submit([this, owner, task = std::move(task)]() mutable { run_tasks(owner, std::move(task)); });
}

void SharedPool::run_tasks(const std::string& owner, std::function<void()> task) {
  while (true) {
    task();
    const MutexLock lock(mutex_);
    Share& share = shares_[owner];
    if (share.queued.empty() || is_stopping_) {
      if (--share.running == 0) shares_.erase(owner);
      return;
    }
    task = std::move(share.queued.front());
    share.queued.pop_front();
  }
}

}  // namespace helium::control
