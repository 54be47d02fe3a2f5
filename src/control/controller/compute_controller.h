// ComputeController fails endpoints over, and moves them off draining nodes (docs/concepts/placement.md).
//
// A move needs no record of its own, because the endpoint's assignment shows what is left to do. Only the leader may
// use the class.

#pragma once

#include <map>
#include <span>
#include <string>
#include <utility>

#include "common/base/threads/mutex.h"
#include "control/controller/compute_watch.h"
#include "control/controller/report.h"
#include "control/core/computes/assignments.h"
#include "control/nodes/node_reports.h"
#include "control/placement/cluster_view.h"
#include "control/placement/stalls.h"

namespace helium::controller {

class ComputeController {
 public:
  ComputeController(control::Engine& engine, const nodes::NodeReports& reports, PlacementMetrics& metrics)
      : reports_(reports), metrics_(metrics), watch_(engine), engine_(engine) {}

  // See ComputeWatch::tick().
  Status watch_nodes(state::Cluster& cluster) { return watch_.tick(cluster); }
  // Stores the health of the nodes, starts the moves that are due in the background, and adds endpoints to `status`.
  // Call it from one thread.
  Status plan_and_act(state::Cluster& cluster, const placement::ClusterView& storage, const placement::Policy& policy,
                      placement::PlacementStatus& status);

  // Returns the result of the last plan_and_act(), for the same thread.
  const std::set<std::pair<ShardId, uint64_t>>& stuck_shards() const { return stuck_.shards; }

  // Returns when an endpoint last failed over. Thread safe.
  placement::Millis last_failover_at() const { return last_failover_at_; }

 private:
  // The attempts to move one endpoint.
  struct Attempts {
    placement::ComputeMove move;
    bool is_running = false;
    unsigned failed = 0;
    std::string error{};
    placement::Millis retry_at{}, first_failure_at{};
  };

  placement::Health health_for_computes(const state::NodeConfig& node, placement::Health health,
                                        const nodes::RecentReports& reports, placement::Millis now);
  // Adds the daemons that the nodes report as unreachable, unless they are down.
  void add_broken_links(std::span<placement::ComputeNodeView> views, const placement::ClusterView& storage,
                        placement::Millis now);
  Result<std::vector<placement::ComputeView>> view_computes(const state::Cluster& cluster,
                                                            const control::ComputeNodeRecords& records,
                                                            std::span<const placement::ComputeNodeView> nodes)
      REQUIRES(mutex_);
  std::vector<placement::WaitingEndpoint> find_waiting(const state::Cluster& cluster,
                                                       const placement::ClusterView& storage, placement::Millis now)
      REQUIRES(mutex_);
  void attempt(state::Cluster& cluster, const placement::ComputeMove& move, const placement::Policy& policy);

  const nodes::NodeReports& reports_;
  PlacementMetrics& metrics_;
  ComputeWatch watch_;
  std::map<state::NodeId, placement::Millis> excluded_at_, unreachable_at_;
  std::map<std::pair<state::NodeId, uint64_t>, placement::Millis> link_broken_at_;  // By node and pageserver.

  std::atomic<placement::Millis> last_failover_at_{};
  placement::Stalls stalls_;
  placement::Stuck stuck_;
  Mutex mutex_;
  placement::Delays<std::pair<std::string, state::NodeId>> failed_nodes_ GUARDED_BY(mutex_);
  std::map<std::string, Attempts> attempts_ GUARDED_BY(mutex_);  // By endpoint.
  placement::ComputeHistory history_ GUARDED_BY(mutex_);

  control::Engine& engine_;
};

}  // namespace helium::controller
