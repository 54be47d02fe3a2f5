// Remembers the deleted timelines that a safekeeper still has because its node was down. The deletion can then finish
// everywhere else, and is repeated when the safekeeper returns.
//
// Errors: kCorrupt, and those of the state.

#pragma once

#include <functional>

#include "control/store/cluster.h"

namespace helium::clients {

// Queues a document that adds `deleted` to the safekeeper's list. Call it within Cluster::update().
Status stage_missed_deletions(state::Cluster& cluster, uint64_t safekeeper,
                              const std::vector<TenantTimelineId>& deleted);

// Moves the lists of the safekeepers that are up back to ClusterConfig::deletions, and discards those of retired ones.
// The caller must not hold the cluster lock.
Status resume_missed_deletions(state::Cluster& cluster, const std::function<bool(uint64_t safekeeper)>& is_up);

}  // namespace helium::clients
