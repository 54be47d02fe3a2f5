// Gives a tenant more shards while its computes keep running (docs/operations/shards.md).
//
//   1  The request is stored as a Split.
//   2  Shard 0 adds the new shards to the map. The state gets that map, and a pageserver for each new shard.
//   3  The new shards are attached, and copy their data. A cancellation now makes shard 0 discard them.
//   4  Shard 0 commits the split, and the state gets that map.
//   5  The computes get the new routes, and the state's backup gets the new map.
//   6  Shard 0 finishes the split, after which the former shards refuse the blocks that they have given away.
//
// Each step follows from the Split and the map that shard 0 reports, so any leader can continue it. An order names the
// map's epoch, so a late one has no effect. A split is not an Operation, because it can take hours and locks nothing.
// The safekeepers keep WAL for the new shards, so a split is aborted if it keeps failing or would soon slow commits.
// The functions block, and are thread safe.

#pragma once

#include "control/store/cluster.h"

namespace helium::control {

BOOST_DEFINE_ENUM_CLASS(SplitStatus, kNone, kRunning, kFinished, kCanceled, kFailed)

// The latest split of a tenant.
struct Split {
  SplitStatus status = SplitStatus::kNone;
  uint32_t former_shards = 1, shards = 1;
  bool is_automatic = false;
  std::vector<uint64_t> pageservers{};  // The candidates for the new shards.
  bool has_begun = false;               // True once no order to begin can take effect any more.
  bool is_canceling = false;
  std::set<uint32_t> attached{};  // The numbers of the new shards whose attach has succeeded.
  std::string error{};            // Why it has failed, or why the last step must be retried. It is for the operator.
  std::string abort_reason{};     // Set if the control plane cancels the split by itself. It then ends as failed.
  state::UnixMillis created_at = 0, ended_at = 0;
  state::UnixMillis failing_since = 0;  // When a series of errors began, or 0.

  bool is_running() const { return status == SplitStatus::kRunning; }
};
HELIUM_FIELDS(Split, status, former_shards, shards, is_automatic, pageservers, has_begun, is_canceling, attached, error,
              abort_reason, created_at, ended_at, failing_since)

// The status is kNone if the tenant has never had a split.
Result<Split> load_split(const state::Cluster& cluster, const TenantId& tenant);
// Performs step 1. Returns kObjectConflict if a split is running, or the tenant no longer has `former_shards`.
Status store_new_split(state::Cluster& cluster, const TenantId& tenant, Split split);
// Stores the request to cancel. A commit that is already under way may still win. Returns kObjectConflict if no split
// is running, or if it is committed.
Status cancel_split(state::Cluster& cluster, const TenantId& tenant);
// Completes a split that the map shows and that the state does not know, because the state is from an earlier time.
Status resume_unknown_split(state::Cluster& cluster, const TenantId& tenant, ShardMap map);

Result<std::vector<TenantId>> tenants_with_running_splits(const state::Cluster& cluster);
// Performs steps until the split has ended, must wait, or has an error, which it also stores. Returns true if it has
// ended.
Result<bool> advance_split(state::Cluster& cluster, const TenantId& tenant);

// Gives a new tenant the shards of the setting initial-shards. Call it before each attempt to create a timeline. It
// does nothing unless that is the tenant's first.
Status create_initial_shards(state::Cluster& cluster, const TenantId& tenant);

}  // namespace helium::control
