// Checks and stores the requests for splits, which core/operations/split.h then runs. The functions block, and reload
// the cluster.

#pragma once

#include "control/core/operations/engine.h"

namespace helium::controller {

// Succeeds without a change if a split to `count` shards is running. After an error, nothing has changed.
Status request_split(state::Cluster& cluster, const TenantId& tenant, int64_t count, bool is_automatic = false);

// Doubles the tenant's shards if they have outgrown the setting split-size, and stores a refusal as a failed split. It
// also detects a split that the state does not know.
Status review_shards(state::Cluster& cluster, const TenantId& tenant);

// Advances the split in the background, and returns at once. The reconciler does that for all running splits.
void continue_split(control::Engine& engine, const TenantId& tenant);
void add_split_reconciler(control::Engine& engine);

}  // namespace helium::controller
