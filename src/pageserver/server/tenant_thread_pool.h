// TenantThreadPool is a thread pool that serves tenants round-robin and limits the number of threads per tenant.
//
// A tenant with a long queue therefore delays another tenant by at most one task, and a tenant whose tasks hang leaves
// threads for the others. A new thread starts when the last idle thread takes a task, and runs until stop(). Callers
// must bound the queues themselves. stop() drops tasks that have not started. submit() is thread safe and does not wait
// for any task.

#pragma once

#include <deque>
#include <functional>
#include <map>
#include <thread>
#include <vector>

#include "common/base/ids.h"
#include "common/base/threads/mutex.h"

namespace helium::pageserver {

class TenantThreadPool {
 public:
  using Task = std::function<void()>;

  TenantThreadPool(size_t threads, size_t threads_per_tenant);
  ~TenantThreadPool() { stop(); }

  void submit(const TenantId& tenant, Task work);
  void stop();

 private:
  struct Queue {
    std::deque<Task> waiting;
    size_t running = 0;
    bool is_ready = false;
  };
  using Queues = std::map<TenantId, Queue>;

  void run();
  void update_ready_locked(Queues::iterator queue) REQUIRES(mutex_);

  const size_t threads_max_, threads_per_tenant_;
  Mutex mutex_;
  CondVar ready_;
  Queues queues_ GUARDED_BY(mutex_);  // One queue for each tenant with waiting or running tasks.
  std::deque<Queues::iterator> ready_queues_
      GUARDED_BY(mutex_);  // The queues that may start a task now, in serving order.
  size_t running_ GUARDED_BY(mutex_) = 0;
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
