// Collects the state of a cluster's nodes for `helium node list`, `status` and `doctor`, and for the console.

#pragma once

#include <nlohmann/json.hpp>

#include "common/state/config.h"
#include "control/core/computes/node_calls.h"
#include "control/nodes/releases.h"
#include "control/placement/status.h"

namespace helium::controller {

struct NodeSummary {
  state::NodeConfig config;
  std::string health = "unknown";  // "up", "down" or "unknown".
  placement::NodePlacement placement{};
  nlohmann::json report{};  // Its latest report, or null.
  bool is_leader = false;   // It is set only after a second control node has joined.

  // Returns the health, and whether it is the leader, is draining or has been drained, such as "up, drained".
  std::string describe_state() const;
  // Returns the release in its latest report, or an empty string.
  std::string release() const { return report.is_object() ? report.value("version", "") : ""; }
};

struct NodeOverview {
  std::vector<NodeSummary> nodes;  // Empty on one machine.
  bool has_response = false;       // False if this node's helium_control does not respond.
  bool has_leader = false;
  nodes::RecentReports reports;
  placement::PlacementStatus status;
};

// These functions send requests to helium_control, and must run on a control node.
Result<placement::PlacementStatus> fetch_placement_status(const state::ClusterConfig& config);
Result<nodes::RecentReports> fetch_recent_reports(const state::ClusterConfig& config);
// Never fails.
NodeOverview fetch_node_overview(const state::ClusterConfig& config);

}  // namespace helium::controller
