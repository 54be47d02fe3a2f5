// ShardId names one shard of a tenant (docs/internals/shards.md). It is a plain value.

#pragma once

#include "common/base/ids.h"

namespace helium {

struct ShardId {
  ShardId() = default;
  // Shard 0 exists for as long as its tenant and represents it, so a tenant's id converts to that shard's.
  ShardId(const TenantId& tenant_id) : tenant(tenant_id) {}
  ShardId(const TenantId& tenant_id, uint32_t shard_number, uint32_t split_epoch)
      : tenant(tenant_id), number(shard_number), split(split_epoch) {}
  friend auto operator<=>(const ShardId&, const ShardId&) = default;

  TenantId tenant;
  uint32_t number = 0;
  // The epoch of the shard map that first listed this shard, or 0 for shard 0. It differs from that of a canceled
  // split.
  uint32_t split = 0;
};

// Returns "TENANT" for shard 0, and "TENANT-NUMBER-SPLIT" with decimal numbers for the others.
std::string to_string(const ShardId& id);
inline std::string format_as(const ShardId& id) { return to_string(id); }
Result<ShardId> parse_shard_id(std::string_view text);  // Errors: kInvalid.

}  // namespace helium
