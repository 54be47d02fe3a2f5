// CacheInspector: what is in the cache, for verification and for what a clean stop keeps. It changes nothing, and fetches nothing.
// Threads: any, while PostgreSQL runs too.

#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "vfs/arena.h"
#include "vfs/blocks_file.h"
#include "vfs/page_source.h"

namespace helium::vfs {

struct CachedBlock {
  uint32_t blkno = 0;        // within the fork, or the SLRU segment
  BlockState state{};
  bool written = false;      // by PostgreSQL since it was fetched
};

// One segment file in the cache.
struct CachedFile {
  BlockFile what;            // SlruSegment, or the fork
  uint32_t segno = 0;        // of a fork
  uint32_t nblocks = 0;      // of this segment file, now
  uint32_t first_blkno = 0;  // segno * 131072
  bool local = false;        // created here; storage hears of it by WAL, or never (unlogged relations)
  bool unlogged = false;     // a main fork made from an init fork that storage has
};

class CacheInspector {
 public:
  CacheInspector(Arena arena, const BlocksFile& file) : arena_(arena), file_(file) {}

  // Files that the cache knows and that exist now. `file` is valid during the call; visit_blocks() visits blocks
  // that were touched (not kUntouched).
  void visit_files(const std::function<void(const CachedFile& file)>& visit) const;
  void visit_blocks(const BlockFile& what, const std::function<void(const CachedBlock&)>& visit) const;
  // Whether the cache has learnt what storage has of this relation or segment (so that its files here are the truth).
  bool is_known(const BlockFile& what) const;
  // The fork's size as PostgreSQL sees it now, over all segments; nothing when it does not exist locally or is not known.
  std::optional<uint32_t> nblocks(const BlockFile& what) const;
  // The bytes of a block that is present (or zero) here, atomically against fills and evictions (not against a
  // PostgreSQL process that writes it at this moment). kNotFound: not here, nothing is fetched.
  Result<Bytes> read_block(const BlockFile& what, uint32_t blkno) const;

 private:
  std::optional<uint32_t> blocks_of(EntryRef file) const;

  const Arena arena_;
  const BlocksFile& file_;
};

}  // namespace helium::vfs
