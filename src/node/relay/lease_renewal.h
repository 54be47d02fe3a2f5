// LeaseRenewal keeps this node's lease (node/daemons/lease.h). It asks the control nodes once a second, and the
// safekeeper nodes only if the lease is about to end. The class is thread safe, and lives until the process exits.

#pragma once

#include <atomic>
#include <map>
#include <utility>

#include "common/base/threads/periodic_task.h"
#include "node/daemons/lease.h"
#include "node/relay/known_nodes.h"

namespace helium::relay {

class LeaseRenewal {
 public:
  explicit LeaseRenewal(const KnownNodes& nodes);

  // Returns true if the node has a lease or needs none. It takes no lock.
  bool may_serve() const;
  // The same for a node that holds a lease only for its proxy.
  bool is_in_contact() const;

 private:
  void renew();
  void request_in_background(const state::NodeConfig& grantor, state::NodeRole role);

  const KnownNodes& nodes_;
  std::atomic<bool> is_needed_ = true, is_held_ = true;
  std::atomic<node::LeaseTime> end_{node::LeaseTime(0)};
  Mutex mutex_;
  node::Lease lease_ GUARDED_BY(mutex_);
  std::map<std::pair<state::NodeId, state::NodeRole>, int> open_requests_ GUARDED_BY(mutex_);
  uint64_t rounds_ = 0;  // Only task_ uses it.
  PeriodicTask task_;
};

}  // namespace helium::relay
