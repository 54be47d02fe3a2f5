// BlockCache holds recently used blocks of layer files, decoded and validated. All timelines of a process share it.
//
// The capacity is in bytes, and the least recently used blocks are evicted first. An evicted block stays valid while a
// reader holds it. A block larger than one shard's share of the capacity is not cached. All functions are safe from any
// thread.

#pragma once

#include <memory>

#include "common/base/bytes.h"
#include "pageserver/layer/files/sharded_lru.h"

namespace helium::layer {

class BlockCache {
 public:
  using Block = std::shared_ptr<const Bytes>;

  explicit BlockCache(uint64_t capacity_bytes) : lru_(capacity_bytes) {}

  // Returns the cache that stores use by default. Its capacity is 64 MB, or HELIUM_BLOCK_CACHE_BYTES if that is set.
  static const std::shared_ptr<BlockCache>& process_wide();
  // Returns an id for an open layer file that is unique within the process.
  static uint64_t new_file_id();

  // Returns null if the block is not cached.
  Block find(uint64_t file_id, uint64_t offset, CachePriority use = CachePriority::kNormal) {
    return lru_.find({file_id, offset}, use).value_or(nullptr);
  }
  void insert(uint64_t file_id, uint64_t offset, const Block& block, CachePriority use = CachePriority::kNormal) {
    lru_.insert({file_id, offset}, block, block->size(), use);
  }
  void clear_if_idle() { lru_.clear_if_idle(); }
  CacheStats stats() const { return lru_.stats(); }

 private:
  struct Id {
    uint64_t file_id;
    uint64_t offset;
    uint64_t hash() const { return (file_id * 0x9E3779B97F4A7C15u) ^ ((offset + 1) * 0xC2B2AE3D27D4EB4Fu); }
    friend bool operator==(const Id&, const Id&) = default;
  };
  ShardedLru<Id, Block> lru_;
};

}  // namespace helium::layer
