// Ingests a timeline's WAL from the object store, for a recovery after its safekeepers were lost.
//
// The store has only committed WAL, so the data is as safe as that from a safekeeper. The call may be repeated.
// Ancestors that have not reached the branch point are ingested first. The work is bounded by the WAL after the last
// uploaded layer, and does not depend on the size of the data.
//
// The function blocks and is thread safe. It returns kCorrupt with the object's name if an object is missing or
// damaged. The records before that object stay ingested.

#pragma once

#include <set>

#include "common/object_store/object_store.h"
#include "pageserver/recovery/recovery_end.h"
#include "pageserver/tenant/tenant.h"

namespace helium::pageserver {

struct StoredWalRequest {
  // After this time, the call returns as soon as it has made some progress or the tenant's ingest is paused.
  Clock::time_point deadline;
  // If true, the WAL ends at a missing or unreadable object, and at a record that cannot be ingested.
  bool stop_at_gap = false;
  // The stored WAL of these timelines is not ingested. List every timeline that keeps its safekeepers. A segment does
  // not say which terms wrote it, so ingesting it could leave a term history that contradicts that of the safekeepers.
  std::set<TimelineId> excluded{};
};

struct StoredWalProgress {
  // If true, `end` is final, and all data up to it is in layers in the object store. A branch can then be created at
  // exactly that LSN.
  bool is_done = false;
  RecoveryEnd end;
  Lsn stored_lsn;  // The end of the stored WAL of end.timeline_id, but at least end.lsn.
};

Result<StoredWalProgress> ingest_stored_wal(Tenant& tenant, ObjectStore& store, const TimelineId& id,
                                            const StoredWalRequest& request);

// Returns the progress of the whole tenant, given that of each shard by number. `first` is shard 0. A shard's layers
// can be ahead of the stored WAL, so the ends may differ. The result then ends at a point that all shards have.
Result<StoredWalProgress> combine_shard_progress(Tenant& first, std::span<const StoredWalProgress> shards);

}  // namespace helium::pageserver
