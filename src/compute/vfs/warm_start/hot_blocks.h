// HotBlocks lists the blocks that a cache held, so that a later cache can prefetch them. It is only a hint, and never
// includes block contents. The encoding is (docs/formats/cache_manifest.md):
//
//   u32 version, 16 bytes timeline; then for each fork: u32 database, tablespace, relation; u8 fork, hot; u32 n;
//   n times: u32 number of a chunk of 64 blocks, u64 bitmap of its listed blocks
//
// Errors: kCorrupt, kUnsupportedVersion. The functions are pure.

#pragma once

#include "compute/vfs/warm_start/cache_manifest.h"

namespace helium::vfs {

struct HotFork {
  RelationId id;
  pg::Fork fork{};
  // True if the listed blocks were read from the cache more than once. A block that stays in PostgreSQL's shared
  // buffers is read only once, so it does not count as hot.
  bool is_hot = false;
  std::vector<std::pair<uint32_t, uint64_t>> chunks{};
  friend bool operator==(const HotFork&, const HotFork&) = default;
};

struct HotBlocks {
  TimelineId timeline;           // The timeline of the compute that made the list. Branches inherit the list.
  std::vector<HotFork> forks{};  // The elements with `is_hot` set come first.

  uint64_t blocks() const;
  friend bool operator==(const HotBlocks&, const HotBlocks&) = default;
};

// Lists as many blocks of logged relations as can be encoded in `max_bytes`.
HotBlocks choose_hot_blocks(const TimelineId& timeline, const std::vector<SavedRelation>& relations, size_t max_bytes);
Bytes encode_hot_blocks(const HotBlocks& hot);
Result<HotBlocks> decode_hot_blocks(ByteView bytes);

}  // namespace helium::vfs
