// IndexOrder predicts the heap blocks of an index scan from the order of the items in one B-tree leaf page.
//
// It accepts any bytes as a page. It runs inside PostgreSQL, so it uses neither the heap nor exceptions.
// Threads: Not thread-safe.
// Source: storage/bufpage.h, access/itup.h and access/nbtree.h of PostgreSQL 14 to 19.

#pragma once

#include <cstddef>
#include <cstdint>
#include <span>

namespace helium::vfs {

// These functions take a page of 8 kB.
bool may_be_btree_leaf(const std::byte* page);
bool may_be_heap_page(const std::byte* page);

class IndexOrder {
 public:
  static constexpr int kWindowMax = 64;  // The most blocks that are predicted ahead of the scan.
  static constexpr int kGapMax = 32;     // The most blocks that a scan may skip, because they are cached.

  void load(const std::byte* leaf);
  bool contains(uint32_t blkno) const { return find(blkno) >= 0; }
  // Reports that a heap block had to be fetched. Returns the blocks to prefetch, which are none unless it is near the
  // previous one in the leaf. The result is valid until the next load().
  std::span<const uint32_t> on_fetch(uint32_t blkno);

 private:
  static constexpr int kBlocksMax = 1358;  // MaxTIDsPerBTreePage

  int find(uint32_t blkno) const;  // Returns the block's position that is nearest to position_, or -1.

  uint32_t blocks_[kBlocksMax] = {};
  int count_ = 0;
  int position_ = 0;   // Of the latest fetch, or -1.
  int predicted_ = 0;  // The furthest position that was returned.
  int direction_ = 0, window_ = 0;
};

}  // namespace helium::vfs
