#include "pageserver/server/tenant_thread_pool.h"

#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include <memory>

namespace helium::pageserver {

TenantThreadPool::TenantThreadPool(size_t threads, size_t threads_per_tenant)
    : threads_max_(threads), queue_(threads_per_tenant) {
  threads_.emplace_back([this] { run(); });
}

void TenantThreadPool::submit(const TenantId& tenant, Task work) {
  MutexLock lock(mutex_);
  if (stopping_) return;
  queue_.push(tenant, new Item{tenant, std::move(work)});
  if (!queue_.can_start()) return;
  lock.unlock();
  ready_.notify_one();
}

void TenantThreadPool::run() {
  MutexLock lock(mutex_);
  while (true) {
    ready_.wait(lock, [this]() REQUIRES(mutex_) { return stopping_ || queue_.can_start(); });
    if (stopping_) return;
    const std::unique_ptr<Item> item(static_cast<Item*>(queue_.start()));
    // Start threads here and not in submit(). A thread inherits its creator's priority, and the low-priority ingest
    // thread submits the requests that waited for WAL.
    if (++running_ == threads_.size() && threads_.size() < threads_max_) {
      if (auto thread = start_thread([this] { run(); })) threads_.push_back(std::move(*thread));
    }
    if (queue_.can_start()) ready_.notify_one();
    lock.unlock();
    item->work();
    item->work = nullptr;  // Destroy the captured state without holding the lock.
    lock.lock();
    --running_;
    queue_.finish(item->tenant, 1);
  }
}

// Once stopping_ is set, no thread is added, and once the threads are joined, nothing else uses the queues.
void TenantThreadPool::stop() NO_THREAD_SAFETY_ANALYSIS {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    ready_.notify_all();
  }
  for (std::thread& thread : threads_)
    if (thread.joinable()) thread.join();
  while (queue_.can_start()) {
    const std::unique_ptr<Item> dropped(static_cast<Item*>(queue_.start()));
    queue_.finish(dropped->tenant, 1);
  }
}

}  // namespace helium::pageserver
