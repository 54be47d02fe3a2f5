// Decides which shard of a tenant stores a block (docs/internals/shards.md). These are plain values and pure functions.

#pragma once

#include <bit>
#include <cstdint>

#include "common/pg/rel.h"

namespace helium::pg {

inline constexpr uint32_t kShardsMax = 16;
inline constexpr uint32_t kDefaultStripeBlocks = 128;

inline bool is_valid_shard_count(uint64_t count) { return std::has_single_bit(count) && count <= kShardsMax; }

// A main fork is cut into stripes, which go to the shards in turn. Shard 0 has the other forks. When the count rises,
// shard n gets all its blocks from shard n modulo the former count.
struct Striping {
  uint32_t count = 1;  // the number of shards, a power of two
  uint32_t stripe_blocks = kDefaultStripeBlocks;
  friend bool operator==(const Striping&, const Striping&) = default;

  // Stored data depends on this function. It ignores the database and the tablespace, so that the copy of a file is on
  // the same shards as its source.
  uint32_t owner_of(const RelTag& rel, uint32_t block) const {
    if (count == 1 || rel.forknum != Fork::kMain) return 0;
    const uint32_t first = (rel.relnode * 0x9E3779B1u) >> 28;  // multiplicative hashing (Knuth, TAOCP 6.4)
    return (first + block / stripe_blocks) & (count - 1);
  }
};

// The blocks of one shard. The default has all blocks.
struct BlockOwnership {
  uint32_t number = 0;  // below striping.count
  Striping striping{};
  friend bool operator==(const BlockOwnership&, const BlockOwnership&) = default;

  bool owns(const RelTag& rel, uint32_t block) const { return striping.owner_of(rel, block) == number; }
  // Returns true if each block of `other` is also one of these.
  bool includes(const BlockOwnership& other) const {
    return striping.count == 1 || (striping.stripe_blocks == other.striping.stripe_blocks &&
                                   striping.count <= other.striping.count && other.number % striping.count == number);
  }
};

}  // namespace helium::pg
