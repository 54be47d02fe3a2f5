// Manages the warm secondaries of shards at pageservers (docs/operations/pageservers.md).
//
// A secondary keeps a copy of the data that the shard's attached pageserver has read lately, so that an attach there
// is fast. Both pageservers need an order: the attached one to upload a heat map, and the secondary one to download.
// Each function sends one blocking request and may be repeated. Errors are those of call_pageserver().

#pragma once

#include <string>
#include <vector>

#include "common/state/config.h"

namespace helium::clients {

struct Secondary {
  ShardId shard;
  bool is_warm = false;         // True if it has all of the latest heat map that fits into its disk budget.
  uint64_t wanted_bytes = 0;    // The size of the data that the heat map lists.
  uint64_t resident_bytes = 0;  // The part of it that is on the secondary's disk.
  std::string error;            // The error of the latest download, or empty.
};
HELIUM_FIELDS(Secondary, (tenant_id, shard), is_warm, wanted_bytes, resident_bytes, error)

struct PageserverSecondaries {
  std::vector<Secondary> secondaries;
  std::vector<ShardId> heat_maps;  // The attached shards for which the pageserver uploads a heat map.
};

Result<PageserverSecondaries> list_secondaries(const state::ClusterConfig& config, uint64_t pageserver);

// Makes the pageserver a secondary of the shard until the shard is attached there or deleted. Returns without waiting
// for downloads. Returns kExists while the pageserver has the shard attached, or has the files of an earlier attach.
Status add_secondary(const state::ClusterConfig& config, uint64_t pageserver, const ShardId& shard);
// Removes the secondary and its files. Succeeds if there is none.
Status remove_secondary(const state::ClusterConfig& config, uint64_t pageserver, const ShardId& shard);

// Tells the pageserver that has the shard attached whether to upload heat maps. The setting survives a restart of that
// pageserver, but does not move with the shard.
Status set_heat_map_uploads(const state::ClusterConfig& config, uint64_t pageserver, const ShardId& shard,
                            bool is_enabled);

}  // namespace helium::clients
