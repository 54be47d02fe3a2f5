// Finds the nodes that have survived the loss of the first node, and makes them follow the restored cluster.
//
// A node has survived if it renews its marker or the heartbeat of a move in the store that is being restored. No other
// node is contacted, so a restore from a copy of the store never touches the real nodes. The functions block and print
// their progress.
#pragma once

#include <chrono>
#include <map>
#include <set>

#include "common/object_store/marker.h"
#include "control/store/cluster.h"

namespace helium::restore {

// The markers of the nodes other than the first, at one time. It includes nodes that the state does not know.
struct NodeMarkers {
  std::map<state::NodeId, std::optional<MarkerRecord>> records;
  std::chrono::steady_clock::time_point read_at;
};
Result<NodeMarkers> read_node_markers(ObjectStore& store, const state::ClusterConfig& config);

// Waits until each node has renewed its marker or must be assumed to be gone, and returns those that have renewed it.
// It changes nothing. Returns kExists if one of them cannot be adopted, for example because it is unreachable.
Result<std::set<state::NodeId>> find_surviving_nodes(ObjectStore& store, const state::ClusterConfig& config,
                                                     const NodeMarkers& before);

// Revokes the markers of all other nodes, so that they upload nothing and stop if they ever return.
Status fence_lost_nodes(ObjectStore& store, const std::string& cluster_id, const NodeMarkers& markers,
                        const std::set<state::NodeId>& survivors);

// Sends a takeover to each other node of the restored cluster, and returns when their daemons run. It can be repeated.
// `claim` is a marker record of this directory.
Status adopt_nodes(state::Cluster& cluster, const MarkerRecord& claim);

}  // namespace helium::restore
