// TenantThreadPool is a thread pool that serves tenants round-robin and limits the number of threads per tenant.
//
// A tenant with a long queue therefore delays another tenant by at most one task, and a tenant whose tasks hang leaves
// threads for the others. A new thread starts when the last idle thread takes a task, and runs until stop(). Callers
// must bound the queues themselves. stop() drops tasks that have not started. submit() is thread safe and does not wait
// for any task.

#pragma once

#include <functional>
#include <thread>
#include <vector>

#include "common/base/ids.h"
#include "common/base/threads/mutex.h"
#include "common/base/accounts/fair_queue.h"

namespace helium::pageserver {

class TenantThreadPool {
 public:
  using Task = std::function<void()>;

  TenantThreadPool(size_t threads, size_t threads_per_tenant);
  ~TenantThreadPool() { stop(); }

  void submit(const TenantId& tenant, Task work);
  void stop();

 private:
  struct Item {
    TenantId tenant;
    Task work;
  };

  void run();

  const size_t threads_max_;
  Mutex mutex_;
  CondVar ready_;
  FairQueue queue_ GUARDED_BY(mutex_);  // Owns its Items.
  size_t running_ GUARDED_BY(mutex_) = 0;
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_ GUARDED_BY(mutex_);
};

}  // namespace helium::pageserver
