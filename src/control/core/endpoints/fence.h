// Ends the commits of a timeline's primary whose processes cannot be stopped (docs/protocols/wal_commit.md).
//
// The functions block. The caller must not hold the cluster lock, and must have made sure that no endpoint starts on
// the timeline in the meantime.

#pragma once
#include "control/store/cluster.h"

namespace helium::control {

// Wins an election at the timeline's safekeepers under a new start number, and writes no WAL. Afterwards no earlier
// primary can commit, and all that they have acknowledged is committed. Does nothing for a timeline that has no WAL.
// Returns kTimeout if no majority of the safekeepers responds.
Status fence_timeline(const state::Cluster& cluster, const TenantTimelineId& id);

// Call this after an attempt to stop all endpoints of a timeline, or of a tenant if `id` has no timeline. It fences
// each timeline that still has a primary: one that did not exit, or one that the cluster has no record of. Returns
// true if there was such a primary.
Result<bool> fence_remaining_primaries(const state::Cluster& cluster, const TenantTimelineId& id);

// A simulation sets this function. It then replaces the election of a fence, and returns the end of the WAL.
inline Result<Lsn> (*simulated_election)(const TenantTimelineId& id, uint64_t start_number) = nullptr;

}  // namespace helium::control
