// PortProbes finds the daemons of other nodes to which this node cannot connect. The kernel accepts a connection, so an
// overloaded daemon passes. The class is thread safe.

#pragma once

#include <set>
#include <string>
#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/state/cluster_dir.h"

namespace helium::supervisor {

class PortProbes {
 public:
  explicit PortProbes(state::ClusterDir cluster);

  // Returns NodeReport::unreachable.
  std::set<std::string> unreachable() const;

 private:
  void probe_all();

  state::ClusterDir cluster_;  // Only task_ uses it.
  mutable Mutex mutex_;
  std::set<std::string> unreachable_ GUARDED_BY(mutex_);
  PeriodicTask task_;
};

}  // namespace helium::supervisor
