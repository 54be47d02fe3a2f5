// Orders a pageserver to attach a shard. Each order has an assignment number, which the pageserver writes into the
// shard's claim, so that an order that arrives late cannot undo a later one (docs/formats/object_store.md).

#pragma once

#include "control/clients/storage_api.h"
#include "control/store/cluster.h"

namespace helium::clients {

// What a pageserver reports about a shard's claim in the object store.
struct TenantClaim {
  uint64_t assignment = 0;
  bool is_owner = false;  // True if the claim names the pageserver that reported it.
};

// Returns the number for the next order to the pageserver that reported `claim`. `stored` is the number of the latest
// order in the cluster's state. The high 32 bits of a number count the restores of the cluster. Returns kFenced if the
// claim was written by a cluster that was restored from this one's backup. The function does no I/O.
Result<uint64_t> next_assignment(uint64_t stored, const TenantClaim& claim);

// Stores a new assignment number and then attaches the shard at the pageserver, which the state must already name as
// the shard's pageserver or as the target of its migration. Blocks, and reloads the cluster. The caller must not hold
// the cluster lock. Errors: kExists if the state or the claim names another pageserver by now, and the pageserver's.
Status attach_shard(state::Cluster& cluster, ShardId id, uint64_t pageserver, Timeout timeout = kBulkTimeout);

}  // namespace helium::clients
