// ClusterPool gives each thread a Cluster of its own. All of them share the memory of the unchanged tenants, so a
// further one neither reads nor copies them. Thread safe.

#pragma once

#include <atomic>
#include <deque>

#include "common/base/threads/mutex.h"
#include "control/store/cluster.h"

namespace helium::state {

class ClusterPool {
 public:
  // Returns an up-to-date Cluster, which must be released before the pool is destroyed. Errors: those of
  // Cluster::open().
  Result<std::shared_ptr<Cluster>> borrow();

 private:
  struct Idle {
    std::unique_ptr<Cluster> cluster;
    std::chrono::steady_clock::time_point since;
  };
  Status share_tenants(Cluster& cluster);
  void release(std::unique_ptr<Cluster> cluster);

  std::atomic<Revision> latest_revision_ = 0;  // That of the last borrowed object.
  Mutex mutex_, source_mutex_;
  std::deque<Idle> idle_ GUARDED_BY(mutex_);                 // The most recently used one is last.
  std::optional<Cluster> source_ GUARDED_BY(source_mutex_);  // The others take their tenants from this one.
};

}  // namespace helium::state
