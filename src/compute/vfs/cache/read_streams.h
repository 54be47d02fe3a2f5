// ReadStreams detects sequential reads of one file, and decides which blocks to prefetch for them. It does no I/O.
//
// A stream is one sequential scan, forward or backward. It is identified by the block that it has reached instead of by
// its process, so the workers of a parallel scan and PostgreSQL 18's I/O workers share one. A stream begins when a miss
// directly follows another miss. Each readahead window is twice as large as the previous one, and is requested when the
// middle of the previous one is read.
//
// Unit: Blocks. The parameter `max_blocks` limits the size of a window. An empty window means that nothing is to be
// prefetched.
// Threads: Not thread-safe.

#pragma once

#include <cstddef>
#include <vector>

#include "compute/vfs/shared/block_range.h"
#include <algorithm>

namespace helium::vfs {

class ReadStreams {
 public:
  static constexpr uint32_t kFirstWindow = 8, kNeighbors = 32;
  static constexpr uint32_t kGapMax = 16;  // Number of blocks that a stream may skip.
  // At most this many sequential streams are remembered, and as many isolated misses. The oldest is dropped first.
  static constexpr size_t kStreamsMax = 16;

  // Reports a read of blocks that have not been requested from storage. Returns the window to prefetch.
  BlockRange on_miss(BlockRange read, uint32_t max_blocks);
  // Reports a read of a block that has already been requested. Returns the window to prefetch.
  BlockRange on_prefetch_hit(uint32_t blkno, uint32_t max_blocks);

  // Reports that a process has waited for a single leaf page of a B-tree.
  void on_leaf_fetched() { ++leaves_fetched_; }
  // Returns the blocks around a miss, once lookups have fetched so much of a B-tree that they will probably need the
  // rest. A page costs much less in a batch than on its own.
  BlockRange neighbors_of(uint32_t blkno, uint32_t file_blocks) const {
    if (leaves_fetched_ < std::max(file_blocks / kNeighbors, 2 * kNeighbors)) return {};
    return {blkno / kNeighbors * kNeighbors, kNeighbors};
  }

 private:
  struct Stream {
    // The last readahead window if `is_sequential` is set. Otherwise the blocks of one read that missed the cache.
    BlockRange last;
    bool is_sequential = false;
    bool is_backward = false;
  };
  BlockRange advance(std::vector<Stream>::iterator stream, BlockRange after, uint32_t max_blocks);
  void add_stream(Stream stream);

  std::vector<Stream> streams_;  // Most recent first.
  uint32_t leaves_fetched_ = 0;
};

}  // namespace helium::vfs
