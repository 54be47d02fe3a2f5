// FairLane: threads that take work of the tenants in turn, and of which no tenant gets more than a part.
//
// So a tenant with a long queue delays another by one piece of work at most, and one whose work hangs leaves threads to the
// others. A thread is started when the last idle one takes work, and stays. The queues are bounded by who submits.
// Work that was not begun when stop() is called is dropped. Threads: submit() is safe from any and waits for no work.

#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <map>
#include <mutex>
#include <thread>
#include <vector>

#include "base/ids.h"

namespace helium::pageserver {

class FairLane {
 public:
  using Work = std::function<void()>;

  FairLane(size_t threads, size_t threads_per_tenant);
  ~FairLane() { stop(); }

  void submit(const TenantId& tenant, Work work);
  void stop();

 private:
  struct Queue {
    std::deque<Work> waiting;
    size_t running = 0;
    bool is_in_line = false;
  };
  using Queues = std::map<TenantId, Queue>;

  void run();
  void line_up_locked(Queues::iterator queue);

  const size_t threads_max_, threads_per_tenant_;
  std::mutex mutex_;
  std::condition_variable ready_;
  Queues queues_;                      // of tenants that have work
  std::deque<Queues::iterator> line_;  // of these, those that may begin some
  size_t running_ = 0;
  bool stopping_ = false;
  std::vector<std::thread> threads_;
};

}  // namespace helium::pageserver
