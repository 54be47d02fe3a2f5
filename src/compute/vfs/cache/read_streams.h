// ReadStreams detects sequential reads of one file, and decides which blocks to prefetch for them. It does no I/O.
//
// A stream is one sequential scan. It is identified by the block that it has reached instead of by its process, so the
// workers of a parallel scan and PostgreSQL 18's I/O workers share one. A stream begins when a miss directly follows
// another miss. Each readahead window is twice as large as the previous one, and is requested when the middle of the
// previous one is read.
//
// Unit: Blocks. The parameter `max_blocks` limits the size of a window. An empty window means that nothing is to be
// prefetched.
// Threads: Not thread-safe.

#pragma once

#include <cstddef>
#include <vector>

#include "compute/vfs/shared/block_range.h"

namespace helium::vfs {

class ReadStreams {
 public:
  static constexpr uint32_t kFirstWindow = 8;
  static constexpr uint32_t kGapMax = 16;  // Number of blocks that a stream may skip.
  // At most this many sequential streams are remembered, and as many isolated misses. The oldest is dropped first.
  static constexpr size_t kStreamsMax = 16;

  // Reports a read of blocks that have not been requested from storage. Returns the window to prefetch.
  BlockRange on_miss(BlockRange read, uint32_t max_blocks);
  // Reports a read of a block that has already been requested. Returns the window to prefetch.
  BlockRange on_prefetch_hit(uint32_t blkno, uint32_t max_blocks);

 private:
  struct Stream {
    // The last readahead window if `is_sequential` is set. Otherwise the blocks of one read that missed the cache.
    BlockRange last;
    bool is_sequential = false;
  };
  BlockRange advance(std::vector<Stream>::iterator stream, uint32_t from, uint32_t max_blocks);
  void add_stream(Stream stream);

  std::vector<Stream> streams_;  // Most recent first.
};

}  // namespace helium::vfs
