// The rules of a rolling upgrade (state/release.h). The functions are pure.

#pragma once

#include <string>
#include <vector>

#include "common/state/config.h"
#include "common/state/release.h"
#include "control/nodes/node_reports.h"

namespace helium::nodes {

// Returns kInvalid if a node with this release must not join the cluster or stay in it.
Status check_node_release(const state::ClusterConfig& config, const state::Release& release);

// Returns the cluster version that `helium cluster finalize` may store, which can be the current one. Returns kInvalid
// if a node has not reported, or if any of its daemons may have an older release than `own` or than another node.
Result<uint32_t> version_to_finalize(const state::ClusterConfig& config, const RecentReports& reports,
                                     const state::Release& own);

// Returns a warning for each step of an upgrade that is unfinished.
std::vector<std::string> describe_unfinished_upgrade(const state::ClusterConfig& config, const RecentReports& reports);

}  // namespace helium::nodes
