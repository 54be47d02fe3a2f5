// Attaches the shards of a tenant that is restored or adopted.
#pragma once

#include "control/store/cluster.h"

namespace helium::restore {

// Takes the shard map from the object store, because the state may be older, and attaches all shards. It cancels a
// split that has not committed, finishes one that has, and waits until each shard has all timelines.
//
// It blocks, changes the state, and may be repeated. The caller must not hold the cluster lock. Errors: kNotFound if
// the store lacks the tenant, kCorrupt for a damaged map or a shard that cannot get a timeline, and those of the
// pageservers.
Status attach_stored_shards(state::Cluster& cluster, TenantId id);

}  // namespace helium::restore
