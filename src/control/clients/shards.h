// Reads and changes the shard map of a tenant through its shard 0 (docs/internals/shards.md).
//
// Each request blocks, and may be repeated. Errors: kInvalid if the change is refused for good, kExists if the map no
// longer has the given epoch, kUnavailable if a later attempt may succeed, and those of call_pageserver().

#pragma once

#include "control/clients/storage_api.h"

namespace helium::clients {

struct ShardStatus {
  ShardId id;
  uint64_t physical_bytes = 0, resident_bytes = 0;  // The size of its layers, and of those on the pageserver's disk.
  uint64_t unfiltered_bytes = 0;                    // The size of the layers that still have other shards' blocks.
  uint64_t lag_bytes = 0, upload_lag_bytes = 0;     // The committed WAL that it has not ingested, and not uploaded.
  uint64_t missing_timelines = 0;
  std::string error{};  // Why shard 0 could not synchronize it, or empty.
};
HELIUM_FIELDS(ShardStatus, id, physical_bytes, resident_bytes, unfiltered_bytes, lag_bytes, upload_lag_bytes,
              missing_timelines, error)

struct TenantShards {
  ShardMap map;
  bool is_ready = false;  // True if the running split can be committed.
  std::vector<ShardStatus> shards{};
};
HELIUM_FIELDS(TenantShards, map, is_ready, shards)

Result<TenantShards> get_shards(const state::ClusterConfig& config, const TenantId& tenant,
                                Timeout timeout = std::chrono::seconds(2));

// Adds shards to `map` until it has `count`. The tenant's first split uses the setting stripe-blocks.
Result<TenantShards> begin_split(const state::ClusterConfig& config, const TenantId& tenant, const ShardMap& map,
                                 uint32_t count);
BOOST_DEFINE_ENUM_CLASS(SplitOrder, kCommit, kFinish, kCancel)
Result<TenantShards> send_split_order(const state::ClusterConfig& config, const TenantId& tenant, SplitOrder order,
                                      uint32_t epoch);

// Makes the pageservers remove their files of the shards from `first_number` on, which shard 0 has deleted or
// discarded. Errors are ignored, because a pageserver that misses the request detects the deletion at its next start.
void remove_deleted_shards(const state::ClusterConfig& config, const state::TenantConfig& tenant,
                           uint32_t first_number);

// Replaces the tenant's map. The shards that both maps list stay where they are. Each other one gets the first of those
// `pageservers` that have the fewest shards of the tenant, and has yet to be attached there. Does no I/O.
void set_shard_map(state::TenantConfig& tenant, const ShardMap& map, const std::vector<uint64_t>& pageservers);

}  // namespace helium::clients
