// BlocksFile: cache/blocks, whose slots hold the bytes of all present blocks. A slot has its room on the disk before it is free
// for the first time, so writing it never meets a full disk; to give room back, free slots become holes.
//
// Unit: slots of 8 kB. Errors: kIo. Threads: grow() and shrink() from one at a time, the rest from any.

#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <span>

#include "base/bytes.h"
#include "base/result.h"
#include "io/fd.h"
#include "vfs/block_slots.h"

namespace helium::vfs {

class BlocksFile {
 public:
  explicit BlocksFile(BlockSlots slots) : slots_(slots) {}
  using Holes = std::map<uint32_t, uint32_t>;  // first slot, how many

  Status adopt(int cache_dir_fd, uint32_t end, Holes holes);  // a file that is there; none of its slots is free
  Status create(int cache_dir_fd);                            // unless one was adopted
  // The last call: gives all other room back, and makes the file durable.
  Status finish(uint32_t end, const Holes& holes);

  uint32_t size() const { return size_.load(); }  // slots that have room
  uint32_t end() const { return end_.load(); }    // and the holes between them
  // By at most so many; both say by how many. shrink() leaves the free slots that blocks need to come and go.
  uint32_t grow(uint32_t slots);
  uint32_t shrink(uint32_t slots, uint32_t holes_max);

  Status read(uint32_t slot, MutableByteView page) const;
  Status write(uint32_t slot, ByteView page) const;
  Status write_run(uint32_t first_slot, std::span<const ByteView> pages) const;  // at most IOV_MAX
  // An error: the kernel could not write something back, and may give older bytes for it.
  Status check_write_back() const;

 private:
  const BlockSlots slots_;
  Fd fd_;
  std::atomic<uint32_t> size_ = 0, end_ = 0;
  Holes holes_;
};

}  // namespace helium::vfs
