// ShardMap lists the shards of a tenant. The current map is the object shards/TENANT/EPOCH with the highest epoch, and
// a tenant without one has only shard 0 (docs/formats/object_store.md). The functions are thread safe.

#pragma once

#include <vector>

#include "common/base/shard_id.h"
#include "common/base/text/fields.h"
#include "common/object_store/object_store.h"
#include "common/pg/block_ownership.h"

namespace helium {

BOOST_DEFINE_ENUM_CLASS(
    SplitPhase,
    kNone,       // No split is running.
    kCopying,    // The new shards get their data. Computes do not use them, and they may be discarded.
    kSwitching)  // The split is committed. The former shards still serve all their former blocks.

struct ShardMap {
  uint32_t epoch = 0;  // rises by one with each change
  uint32_t stripe_blocks = pg::kDefaultStripeBlocks;
  std::vector<uint32_t> splits{0};  // ShardId::split by shard number, including the new shards of a running split
  SplitPhase phase = SplitPhase::kNone;
  friend bool operator==(const ShardMap&, const ShardMap&) = default;

  uint32_t count() const { return splits.size(); }
  uint32_t former_count() const;  // Returns the count before the running split, or count() if there is none.
  // Returns the number of shards that computes use.
  uint32_t serving_count() const { return phase == SplitPhase::kCopying ? former_count() : count(); }
  ShardId shard(const TenantId& tenant, uint32_t number) const { return {tenant, number, splits.at(number)}; }
  bool lists(const ShardId& id) const { return id.number < count() && splits[id.number] == id.split; }
  Status check() const;  // Returns kCorrupt unless a sequence of splits can have made this map.
};
HELIUM_REQUIRED_FIELDS(ShardMap, epoch, stripe_blocks, splits, phase)

Bytes encode_shard_map(const ShardMap& map);
Result<ShardMap> decode_shard_map(ByteView bytes);  // Errors: kCorrupt, kUnsupportedVersion.

inline std::string shard_map_prefix(const TenantId& tenant) { return "shards/" + to_string(tenant) + "/"; }
Result<ShardMap> read_shard_map(ObjectStore& store, const TenantId& tenant);
// Returns kExists if the store has a different map of this epoch.
Status write_shard_map(ObjectStore& store, const TenantId& tenant, const ShardMap& map);

}  // namespace helium
