// Renews this node's marker, and stops all of the node's other processes if it is fenced (node/daemons/node_marker.h).
// A restore sees by the renewals that the node is alive, also if the node has no safekeeper.

#pragma once

#include "common/base/threads/periodic_task.h"
#include "common/state/cluster_dir.h"
#include "common/base/threads/mutex.h"
#include "node/daemons/node_messages.h"

namespace helium::supervisor {

// Records whether the object store responds to the requests for the marker. The class is thread safe.
class StoreContact {
 public:
  void on_request();
  void on_response();
  // Sets the report's two fields about the store.
  void describe(node::NodeReport& report) const;

 private:
  using Clock = std::chrono::steady_clock;
  mutable Mutex mutex_;
  std::optional<Clock::time_point> waiting_since_ GUARDED_BY(mutex_), working_since_ GUARDED_BY(mutex_);
};

// `contact` must outlive the task.
PeriodicTask start_marker_watch(state::ClusterDir cluster, StoreContact& contact);

}  // namespace helium::supervisor
