// The marker of a machine in a cluster on several machines (docs/formats/marker.md).
//
// A node whose marker belongs to another directory is *fenced*: it is a copy or an old image, or a restore has replaced
// it. Its safekeepers may have forgotten their promises, so it must run no daemon. The file `fenced` in its directory
// remembers that for the times when the object store cannot be reached. The functions block and are thread safe.

#pragma once

#include <string>

#include "common/state/cluster_dir.h"

namespace helium {
class Marker;
}

namespace helium::node {

// Returns the value of Marker::Options::node for this machine.
inline state::NodeId marker_node(const state::ClusterConfig& config) {
  const state::NodeConfig* const own = config.find_node(config.own_node);
  return own == nullptr || (own->has_role(state::NodeRole::kControl) && !own->is_added_control) ? 0 : own->id;
}

// Returns this machine's marker, or the errors of open_store(). The cluster must have an object store.
Result<std::shared_ptr<Marker>> open_marker(const state::ClusterDir& cluster);

// Returns the target of a move if this node is still paused, but a restore already accepts the target. Otherwise it
// returns null. It makes no request to the source. Errors: those of the target.
Result<std::shared_ptr<ObjectStore>> open_finished_move_target(const state::ClusterDir& cluster);
// Changes this node's heartbeat in that target, if there is one, so that a restore sees that the node runs.
Status put_heartbeat_in_move_target(const state::ClusterDir& cluster);

// Updates the file `fenced` with the outcome of a call of the marker, and then returns check_not_fenced().
Status record_marker_outcome(const state::ClusterDir& cluster, const Status& outcome);
// Returns kFenced, with advice, if the last outcome that was known showed that the node is fenced.
Status check_not_fenced(const state::ClusterDir& cluster);
// Like check_not_fenced(), but first asks the object store if it responds. It succeeds for a cluster on one machine.
Status check_marker_allows_start(const state::ClusterDir& cluster);

}  // namespace helium::node
