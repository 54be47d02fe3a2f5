#include "pageserver/server/tenant_thread_pool.h"

#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"

namespace helium::pageserver {

TenantThreadPool::TenantThreadPool(size_t threads, size_t threads_per_tenant)
    : threads_max_(threads), threads_per_tenant_(threads_per_tenant) {
  threads_.emplace_back([this] { run(); });
}

void TenantThreadPool::submit(const TenantId& tenant, Task work) {
  MutexLock lock(mutex_);
  if (stopping_) return;
  const auto queue = queues_.try_emplace(tenant).first;
  queue->second.waiting.push_back(std::move(work));
  update_ready_locked(queue);
  if (ready_queues_.empty()) return;
  lock.unlock();
  ready_.notify_one();
}

void TenantThreadPool::update_ready_locked(Queues::iterator queue) {
  auto& [waiting, running, is_ready] = queue->second;
  if (waiting.empty() && running == 0)
    queues_.erase(queue);
  else if (!waiting.empty() && running < threads_per_tenant_ && !std::exchange(is_ready, true))
    ready_queues_.push_back(queue);
}

void TenantThreadPool::run() {
  MutexLock lock(mutex_);
  while (true) {
    ready_.wait(lock, [this]() REQUIRES(mutex_) { return stopping_ || !ready_queues_.empty(); });
    if (stopping_) return;
    const auto queue = ready_queues_.front();
    ready_queues_.pop_front();
    Task work = std::move(queue->second.waiting.front());
    queue->second.waiting.pop_front();
    queue->second.is_ready = false;
    ++queue->second.running;
    update_ready_locked(queue);
    // Start threads here and not in submit(). A thread inherits its creator's priority, and the low-priority ingest
    // thread submits the requests that waited for WAL.
    if (++running_ == threads_.size() && threads_.size() < threads_max_) {
      if (auto thread = start_thread([this] { run(); })) threads_.push_back(std::move(*thread));
    }
    if (!ready_queues_.empty()) ready_.notify_one();
    lock.unlock();
    work();
    work = nullptr;  // Destroy the captured state without holding the lock.
    lock.lock();
    --running_;
    --queue->second.running;
    update_ready_locked(queue);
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
  ready_queues_.clear();
  queues_.clear();
}

}  // namespace helium::pageserver
