// HotBlocks: which blocks a cache had, for a later one to fetch ahead. A hint: it names blocks, never their contents.
// docs/formats/cache_manifest.md.
//
//   u32 version, 16 bytes timeline; then for each fork: u32 database, tablespace, relation; u8 fork, hot; u32 n;
//   n times: u32 number of a chunk of 64 blocks, u64 which of them
//
// Errors: kCorrupt, kTooNew. Pure.

#pragma once

#include "vfs/cache_manifest.h"

namespace helium::vfs {

struct HotFork {
  RelationId id;
  pg::Fork fork{};
  bool is_hot = false;  // else read once, or never; so is what PostgreSQL's buffers hold on to
  std::vector<std::pair<uint32_t, uint64_t>> chunks{};
  friend bool operator==(const HotFork&, const HotFork&) = default;
};

struct HotBlocks {
  TimelineId timeline;           // of the compute that had them: branches inherit the list
  std::vector<HotFork> forks{};  // hot ones first

  uint64_t blocks() const;
  friend bool operator==(const HotBlocks&, const HotBlocks&) = default;
};

// Of logged relations, as many as fit into `most_bytes`.
HotBlocks choose_hot_blocks(const TimelineId& timeline, const std::vector<KeptRelation>& relations, size_t most_bytes);
Bytes encode_hot_blocks(const HotBlocks& hot);
Result<HotBlocks> decode_hot_blocks(ByteView bytes);

}  // namespace helium::vfs
