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

  // Index and filter pages have a capacity of their own, because each serves hundreds of data blocks, which would
  // displace it.
  enum Part { kData, kIndex };

  BlockCache(uint64_t data_bytes, uint64_t index_bytes) : data_(data_bytes), index_(index_bytes) {}
  explicit BlockCache(uint64_t bytes_of_each_part) : BlockCache(bytes_of_each_part, bytes_of_each_part) {}

  // Returns the cache that stores use by default. Each of its parts has 64 MB.
  static const std::shared_ptr<BlockCache>& process_wide();
  // Returns an id for an open layer file that is unique within the process.
  static uint64_t new_file_id();

  // Returns null if the block is not cached.
  Block find(uint64_t file_id, uint64_t offset, CachePriority use = CachePriority::kNormal, Part part = kData) {
    return (part == kData ? data_ : index_).find({file_id, offset}, use).value_or(nullptr);
  }
  void insert(uint64_t file_id, uint64_t offset, const Block& block, CachePriority use = CachePriority::kNormal,
              Part part = kData) {
    (part == kData ? data_ : index_).insert({file_id, offset}, block, block->size(), use);
  }
  void clear_if_idle() {
    data_.clear_if_idle();
    index_.clear_if_idle();
  }
  CacheStats stats() const;  // Returns the sums over both parts.

 private:
  struct Id {
    uint64_t file_id;
    uint64_t offset;
    uint64_t hash() const { return (file_id * 0x9E3779B97F4A7C15u) ^ ((offset + 1) * 0xC2B2AE3D27D4EB4Fu); }
    friend bool operator==(const Id&, const Id&) = default;
  };
  ShardedLru<Id, Block> data_, index_;
};

}  // namespace helium::layer
