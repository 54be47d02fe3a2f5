// ShardRoutes says which pageservers serve the shards of a tenant (docs/protocols/compute_spec.md). It is a plain
// value.

#pragma once

#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "common/io/net.h"
#include "common/pg/block_ownership.h"

namespace helium::agent {

struct ShardRoutes {
  struct Shard {
    uint32_t split = 0;                 // ShardId::split
    std::vector<HostPort> pageservers;  // The shard's pageserver, then the one that it is moving to, if any.
  };
  std::vector<Shard> shards;  // by number
  uint32_t stripe_blocks = pg::kDefaultStripeBlocks;

  pg::Striping striping() const { return {static_cast<uint32_t>(shards.size()), stripe_blocks}; }
  // Takes the value of `newer`. Routes with fewer shards are from before a split, and are ignored. Returns kInvalid if
  // no split can have led from one to the other.
  Status update(const ShardRoutes& newer);
};

// Parses the field "shard_routes" of a JSON object. Errors: kInvalid.
Result<ShardRoutes> parse_shard_routes(std::string_view json);

}  // namespace helium::agent
