// ReadStreams: who reads one file from front to back, and what to fetch ahead of them. Pure.
//
// A stream is known by its position, not by its process: the workers of a parallel scan and 18's I/O workers share one. It begins
// with a miss behind another miss. Each window is twice the one before, and is due when the middle of that one is read.
// Unit: blocks. `most` bounds a window; an empty one: nothing is to be fetched. Threads: one at a time.

#pragma once

#include <cstddef>
#include <vector>

#include "vfs/block_range.h"

namespace helium::vfs {

class ReadStreams {
 public:
  static constexpr uint32_t kFirstWindow = 8;
  static constexpr uint32_t kGapMax = 16;    // that a stream may skip
  static constexpr size_t kStreamsMax = 16;  // and as many lone misses; the oldest is forgotten

  // Somebody reads what nobody has asked storage for.
  BlockRange on_miss(BlockRange read, uint32_t most);
  // Somebody has come to a block that was asked for.
  BlockRange on_reached(uint32_t blkno, uint32_t most);

 private:
  struct Stream {
    BlockRange last;  // window, or miss
    bool has_begun = false;
  };
  BlockRange advance(std::vector<Stream>::iterator stream, uint32_t from, uint32_t most);
  void remember(Stream stream);

  std::vector<Stream> streams_;  // the latest first
};

}  // namespace helium::vfs
