// Decides whether a node may stop without failing a query, and whether it has caught up after its start
// (docs/operations/rolling-restart.md). The functions are pure.

#pragma once

#include <map>

#include "common/state/config.h"
#include "control/core/computes/assignments.h"
#include "control/placement/cluster_view.h"
#include "node/daemons/node_messages.h"
#include "node/daemons/restart_messages.h"

namespace helium::controller {

// What the leader knows. The nodes in `view` must be in `config`, unless they have been removed since.
struct RestartFacts {
  const state::ClusterConfig& config;
  const placement::ClusterView& view;
  std::map<state::NodeId, node::NodeReport> reports{};  // Only the reports of the last seconds.
  std::map<state::NodeId, size_t> running_endpoints{};
  state::NodeId leader = 0;
};

// Returns true if the nodes share a role other than proxy. Only one of two such nodes may be stopping at a time.
bool must_stop_in_turn(const state::NodeConfig& first, const state::NodeConfig& second);

node::RestartResponse check_may_stop(const RestartFacts& facts, const state::NodeConfig& node);
// The result does not depend on whether other nodes are up, so that nodes can become ready in any order.
node::RestartResponse check_is_ready(const RestartFacts& facts, const state::NodeConfig& node);

}  // namespace helium::controller
