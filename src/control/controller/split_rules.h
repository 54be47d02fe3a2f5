// Decides whether a split may begin, and when one begins by itself. Does no I/O. Errors have public codes.

#pragma once

#include "control/clients/shards.h"
#include "control/core/operations/split.h"
#include "control/nodes/node_reports.h"

namespace helium::controller {

Status check_shard_count(uint32_t current, int64_t requested);

// Fails during a rolling upgrade, because a node with the previous release might not understand the new map.
Status check_one_release(const state::ClusterConfig& config, const nodes::RecentReports& reports);

// The free bytes above the reserve. A disk that is left out is not checked.
struct SpaceForSplit {
  std::map<state::NodeId, uint64_t> nodes{};
  std::optional<uint64_t> store{};  // For an object store that is a directory.
};
// Fails unless there is space for the new shards' part of `total_bytes`. A pageserver needs at most its disk budget.
Status check_space_for_split(const state::ClusterConfig& config, state::TenantConfig tenant,
                             const control::Split& split, uint64_t total_bytes, const SpaceForSplit& space);

// Returns true if the shards are on average larger than `limit_bytes`. An automatic split waits for a day after a
// cancellation, and for an hour after a refusal.
bool is_automatic_split_due(const clients::TenantShards& shards, uint64_t limit_bytes, const control::Split& latest,
                            state::UnixMillis now);

}  // namespace helium::controller
