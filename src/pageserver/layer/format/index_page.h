// Index pages of a layer file. They form a B-tree over the data blocks, which is bulk-loaded from sorted input.
// The full specification, with an annotated hex dump, is in docs/formats/layer_file.md.
//
//   offset  size  field
//        0     4  crc32c    over bytes [4, kIndexPageSize)
//        4     4  page_no   from 0; leaves first, in order, then each higher level; the root is the last page
//        8     2  count     entries, at least 1
//       10     1  level     0: leaf
//       11     5  zero
//       16     …  entries; zeros up to the end
// A leaf entry has the position (key 18, lsn 8) of a data block's first version, block_offset u64 and block_size u32.
// An inner entry has the first position of a child page and the child's page_no u32.
//
// This header has only pure functions and views, which are safe from any thread.

#pragma once

#include <vector>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "pageserver/layer/format/data_block.h"
#include "pageserver/layer/format/layer_header.h"

namespace helium::layer {

inline constexpr size_t kIndexPageHeaderSize = 16;
inline constexpr size_t kPositionSize = kKeySize + 8;
inline constexpr size_t kLeafEntrySize = kPositionSize + 8 + 4;
inline constexpr size_t kInnerEntrySize = kPositionSize + 4;
inline constexpr size_t kLeafEntriesMax = (kIndexPageSize - kIndexPageHeaderSize) / kLeafEntrySize;
inline constexpr size_t kInnerEntriesMax = (kIndexPageSize - kIndexPageHeaderSize) / kInnerEntrySize;
static_assert(kLeafEntriesMax == 215 && kInnerEntriesMax == 272, "on disk since format version 1");

struct LeafEntry {
  Position first;
  BlockRef block;
};

struct BuiltIndex {
  Bytes pages;
  uint32_t page_count = 0;
  uint32_t levels = 0;
};
BuiltIndex build_index(std::span<const LeafEntry> leaves);  // `leaves` must be ascending and not empty

// A view of a page that validate() has accepted.
class IndexPage {
 public:
  // Fails with kCorrupt if the checksum, the structure or the page number is wrong. It does not check that level() fits
  // the page's place in the tree, so the caller must do that while it descends.
  static Status validate(ByteView page, uint32_t page_no);

  explicit IndexPage(ByteView page) : page_(page) {}

  uint8_t level() const { return static_cast<uint8_t>(page_[10]); }
  bool is_leaf() const { return level() == 0; }
  size_t count() const { return load<uint16_t>(&page_[8]); }
  Position position(size_t i) const;
  BlockRef block(size_t i) const;       // leaf pages only
  uint32_t child_page(size_t i) const;  // inner pages only
  // Returns the number of entries whose (key, LSN) is <= `target`. A search continues in the last of them. 0 means that
  // all entries come after `target`.
  size_t count_up_to(const Position& target) const;

 private:
  const std::byte* entry(size_t i) const {
    return page_.data() + kIndexPageHeaderSize + i * (is_leaf() ? kLeafEntrySize : kInnerEntrySize);
  }
  ByteView page_;
};

}  // namespace helium::layer
