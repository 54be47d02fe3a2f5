// PageserverProbes finds the pageservers of other nodes that this node cannot reach. The leader then moves the
// endpoints that need them to another node (docs/concepts/placement.md). It does nothing on a node without the role
// compute. The class is thread safe.

#pragma once

#include <cstdint>
#include <set>

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/state/cluster_dir.h"

namespace helium::supervisor {

class PageserverProbes {
 public:
  explicit PageserverProbes(state::ClusterDir cluster);

  // Returns the ids of the pageservers that have not responded to the latest probe.
  std::set<uint64_t> unreachable() const;

 private:
  void probe_all();

  state::ClusterDir cluster_;  // Only task_ uses it.
  mutable Mutex mutex_;
  std::set<uint64_t> unreachable_ GUARDED_BY(mutex_);
  PeriodicTask task_;
};

}  // namespace helium::supervisor
