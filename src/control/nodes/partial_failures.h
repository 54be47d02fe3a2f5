// Finds the nodes and daemons that still report, but should give up their work (docs/concepts/placement.md).
//
// A fault counts only if few nodes have it and the others can take over. If all disks are full or the object store is
// down, moving work would make things worse. The functions are pure.

#pragma once

#include <set>
#include "common/state/config.h"
#include "control/nodes/node_reports.h"

namespace helium::nodes {

// The object store counts as unreachable for a node after this long.
inline constexpr uint32_t kStoreSilentSeconds = 8;

// Returns the nodes whose disk is full or very slow.
std::set<state::NodeId> find_nodes_with_bad_disks(const state::ClusterConfig& config, const RecentReports& reports);

// Returns the nodes whose relay no other node reaches, or that reach no other relay.
std::set<state::NodeId> find_cut_off_nodes(const state::ClusterConfig& config, const RecentReports& reports);

// Returns true if at least two other nodes report, and none of them reaches this daemon of `node`.
bool is_unreachable_for_all(const RecentReports& reports, state::NodeId node, const std::string& daemon);

// Returns true if the node cannot reach the object store, while another pageserver's node has done so all the time.
bool lacks_store_alone(const state::ClusterConfig& config, const RecentReports& reports, state::NodeId node);

}  // namespace helium::nodes
