// Gives a new branch its own range of each sequence, so that its serial keys do not collide with the parent's in a
// merge. The job `reserve_ids` of helium_diff does the SQL (docs/internals/merge.md).
#pragma once

#include <nlohmann/json.hpp>

#include "control/core/operations/engine.h"

namespace helium::merges {

// Adds to the next commit that the branch is waiting for reserve_ids(). The caller must hold the cluster lock.
void stage_id_reservation(state::Cluster& cluster, const TenantId& tenant, const std::string& branch_id,
                          const std::string& parent_id, int64_t count);

// Makes the staged reservation in each database, as its owner, and returns {"reserved": […], "skipped": […]}. Returns
// null if the branch is not waiting for one. Blocks. Repeating it after a crash only skips more values in the parent.
Result<nlohmann::json> reserve_ids(control::Engine& engine, const state::Cluster& cluster, const TenantId& tenant,
                                   const std::string& branch_id);

}  // namespace helium::merges
