// CacheInspector gives read-only access to the contents of the cache, for verification and for saving the cache at a
// clean stop. It never fetches a block.
//
// Threads: Thread-safe, also while PostgreSQL runs.

#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "compute/vfs/shared/arena.h"
#include "compute/vfs/cache/blocks_file.h"
#include "compute/vfs/page_source.h"

namespace helium::vfs {

struct CachedBlock {
  uint32_t blkno = 0;  // Within the fork or the SLRU segment.
  BlockState state{};
  bool written = false;  // PostgreSQL has written the block since it was fetched.
};

// One segment file in the cache.
struct CachedFile {
  BlockFile id;              // The SLRU segment or relation fork.
  uint32_t segno = 0;        // Segment number within a fork.
  uint32_t nblocks = 0;      // Current size of this segment file.
  uint32_t first_blkno = 0;  // Number of the segment's first block within the fork (segno * 131072).
  // This compute created the file. Storage learns of the file through WAL, or never if the relation is unlogged.
  bool local = false;
  bool unlogged = false;  // A main fork that was created from an init fork in storage.
};

class CacheInspector {
 public:
  CacheInspector(Arena arena, const BlocksFile& file) : arena_(arena), file_(file) {}

  // visit_files() visits the existing files that have an entry in the arena. `file` is valid only during the callback.
  // visit_blocks() visits the blocks that were fetched or written in this run, which are those whose state is not
  // kUntouched.
  void visit_files(const std::function<void(const CachedFile& file)>& visit) const;
  void visit_blocks(const BlockFile& target, const std::function<void(const CachedBlock&)>& visit) const;
  // Returns whether the cache has looked up this relation or segment in storage, so that its local files are
  // authoritative.
  bool is_known(const BlockFile& target) const;
  // Returns the fork's size over all segments, as PostgreSQL currently sees it. Returns nothing if the fork does not
  // exist locally or has not been looked up in storage yet.
  std::optional<uint32_t> nblocks(const BlockFile& target) const;
  // Returns the contents of a block that is cached or is known to be all zeros. The read is atomic with respect to
  // fills and evictions, but not to a concurrent write by PostgreSQL. Returns kNotFound if the block is not in the
  // cache.
  Result<Bytes> read_block(const BlockFile& target, uint32_t blkno) const;

 private:
  std::optional<uint32_t> block_count(EntryRef file) const;

  const Arena arena_;
  const BlocksFile& file_;
};

}  // namespace helium::vfs
