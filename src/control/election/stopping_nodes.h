// The nodes that `helium node prepare-stop` is preparing for a restart (docs/operations/rolling-restart.md).
//
// They are stored, so that a new leader does not let a second node stop. The functions block.

#pragma once

#include <cstdint>
#include <vector>

#include "control/store/cluster.h"

namespace helium::election {

struct StoppingNode {
  state::NodeId node = 0;
  int64_t started_at_ms = 0;         // NodeReport::started_at_ms before the restart.
  state::UnixMillis expires_at = 0;  // When the preparation ends if the node has not stopped.
};

// Returns no nodes if the document cannot be read.
std::vector<StoppingNode> load_stopping_nodes(const state::Cluster& cluster);
bool is_node_stopping(const state::Cluster& cluster, state::NodeId id);
// Only the leader may call it. Errors: those of a commit.
Status store_stopping_nodes(const state::Cluster& cluster, const std::vector<StoppingNode>& nodes);

}  // namespace helium::election
