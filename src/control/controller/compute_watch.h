// ComputeWatch keeps the stored assignments of endpoints and their nodes consistent (docs/protocols/computes.md).
//
// It records which endpoints run, ends computes that no assignment covers, and sends nodes what they need to wake their
// endpoints without the control plane. Only the leader may use it.

#pragma once

#include <map>
#include <set>
#include <string>

#include "common/base/threads/mutex.h"
#include "common/base/threads/slow_scan.h"
#include "control/core/operations/engine.h"
#include "node/endpoints/compute_messages.h"

namespace helium::controller {

class ComputeWatch {
 public:
  explicit ComputeWatch(control::Engine& engine) : engine_(engine) {}

  // Starts one poll of each node in the background, unless its previous one is still running. Call it about twice a
  // second, from one thread. The next call repeats whatever has failed.
  Status tick(state::Cluster& cluster);
  // Returns the node's PostgreSQL builds, or nullopt if it has not responded to this leader yet. Thread safe.
  std::optional<std::map<int, std::string>> platforms_of(state::NodeId node) const;

 private:
  // Only the job that polls a node uses its entry.
  struct PolledNode {
    std::string instance;
    bool is_down = false;
    std::string digest;                        // That of the last list which left nothing to do.
    state::Revision assignments_revision = 0;  // At the last poll.
    bool has_changed = true;  // True if the node or an assignment has changed since the last complete list.
    SlowScan complete_list{std::chrono::seconds(30)};
    std::map<std::string, int64_t> settings_written_ns;  // By endpoint, at the last import.
  };

  Status poll(const state::ClusterDir& dir, const state::NodeConfig& node, PolledNode& polled);
  Status compare_with_assignments(state::Cluster& cluster, const state::NodeConfig& node,
                                  const node::ComputeReply& reply, PolledNode& polled);
  Status find_changed_registrations(state::Cluster& cluster);
  void send_registrations(state::Cluster& cluster, state::NodeId node);

  state::Revision revision_ = 0;
  state::Revision assignments_revision_ = 0;  // It is at least that of the last change of what a list is compared with.
  std::map<state::NodeId, PolledNode> polled_;

  mutable Mutex mutex_;
  std::map<state::NodeId, std::map<int, std::string>> platforms_ GUARDED_BY(mutex_);
  // The endpoints whose node may have an outdated registration.
  std::map<state::NodeId, std::set<std::string>> unsent_ GUARDED_BY(mutex_);

  control::Engine& engine_;
};

}  // namespace helium::controller
