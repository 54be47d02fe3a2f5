// BlockCache: recently used blocks of layer files, decoded and checked, shared by all timelines of a process.
//
// Bounded in bytes: the least recently used go first. A block that a reader still holds lives on with the reader.
// A block larger than a shard's part is not kept. Threads: all functions are safe from any thread.

#pragma once

#include <memory>

#include "base/bytes.h"
#include "layer/sharded_lru.h"

namespace helium::layer {

class BlockCache {
 public:
  using Block = std::shared_ptr<const Bytes>;

  explicit BlockCache(uint64_t capacity_bytes) : lru_(capacity_bytes) {}

  // The one that stores use unless told otherwise: 64 MB, or HELIUM_BLOCK_CACHE_BYTES.
  static const std::shared_ptr<BlockCache>& process_wide();
  // A number for one open layer file, never given twice in a process.
  static uint64_t new_file_id();

  // Empty: not here.
  Block find(uint64_t file_id, uint64_t offset, Use use = Use::kNormal) { return lru_.find({file_id, offset}, use).value_or(nullptr); }
  void insert(uint64_t file_id, uint64_t offset, const Block& block, Use use = Use::kNormal) {
    lru_.insert({file_id, offset}, block, block->size(), use);
  }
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
