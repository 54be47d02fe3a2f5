// SharedPool runs blocking tasks for many owners, such as projects. Each owner may occupy only a few of its threads,
// and its further tasks wait in a queue of their own. Slow tasks of one owner therefore delay no other. Thread safe.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <string>

#include "common/base/threads/mutex.h"
#include "common/base/threads/thread_pool.h"

namespace helium::control {

class SharedPool {
 public:
  SharedPool(size_t max_threads, size_t threads_per_owner);
  // Waits for the running tasks and discards the queued ones.
  ~SharedPool();

  // Queues `task`, which must not throw. An owner's tasks start in the order of their submission.
  void submit(const std::string& owner, std::function<void()> task);
  // Like submit(), but does nothing if the owner already has a task that is running or queued.
  void submit_if_idle(const std::string& owner, std::function<void()> task);

 private:
  struct Share {
    size_t running = 0;
    std::deque<std::function<void()>> queued;
  };
  void start(const std::string& owner, std::function<void()> task) REQUIRES(mutex_);
  void run_tasks(const std::string& owner, std::function<void()> task);

  const size_t threads_per_owner_;
  Mutex mutex_;
  std::map<std::string, Share> shares_ GUARDED_BY(mutex_);  // Only owners that have tasks.
  bool is_stopping_ GUARDED_BY(mutex_) = false;
  ThreadPool threads_;  // Destroyed first, because its tasks use the other members.
};

}  // namespace helium::control
