// Restarts serves `helium node prepare-stop` and `helium node ready` on the leader, and keeps the stored list of the
// stopping nodes. It is thread safe.

#pragma once

#include <map>
#include <memory>
#include <string_view>

#include "common/base/threads/mutex.h"
#include "common/http/server.h"
#include "control/core/operations/engine.h"
#include "control/nodes/node_reports.h"
#include "control/placement/cluster_view.h"
#include "control/placement/status.h"
#include "node/daemons/restart_messages.h"

namespace helium::controller {

class Restarts {
 public:
  // The arguments must outlive the object.
  Restarts(control::Engine& engine, const nodes::NodeReports& reports) : engine_(engine), reports_(reports) {}

  void add_routes(http::Server& server);
  // Call it before each plan. It ends the preparations of nodes that have restarted, are down or have not stopped in
  // time, and sets NodeView::is_stopping for the others. Errors: those of a commit.
  Status mark_stopping_nodes(const state::Cluster& cluster, placement::ClusterView& view);
  // Call it after the moves of that plan have been stored. Requests are answered from the latest view.
  void publish(std::shared_ptr<const placement::ClusterView> view, const placement::PlacementStatus& status);

 private:
  Result<node::RestartResponse> serve(std::string_view path, const http::Request& request);
  // Returns why the node must wait for its turn, or an empty text if it is now stored as stopping.
  Result<std::string> begin_stop(const state::Cluster& cluster, const state::NodeConfig& node, int64_t started_at_ms);
  Status cancel_stop(const state::Cluster& cluster, state::NodeId id);

  control::Engine& engine_;
  const nodes::NodeReports& reports_;
  Mutex list_mutex_;  // Serializes the changes of the stored list.
  Mutex mutex_;
  std::shared_ptr<const placement::ClusterView> view_ GUARDED_BY(mutex_) = std::make_shared<placement::ClusterView>();
  std::map<state::NodeId, size_t> running_endpoints_ GUARDED_BY(mutex_);
};

}  // namespace helium::controller
