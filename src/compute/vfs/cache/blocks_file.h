// BlocksFile manages cache/blocks, the file that holds the contents of all cached blocks, each in one 8 kB slot. Disk
// space for a slot is allocated before the slot first becomes free, so writing a slot never fails on a full disk. To
// release disk space, free slots are turned into holes.
//
// Unit: Slots of 8 kB.
// Errors: kIo.
// Threads: Calls of grow() and shrink() must be serialized. The other methods are thread-safe.

#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <span>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "common/io/fd.h"
#include "compute/vfs/shared/block_slots.h"

namespace helium::vfs {

class BlocksFile {
 public:
  explicit BlocksFile(BlockSlots slots) : slots_(slots) {}
  using Holes = std::map<uint32_t, uint32_t>;  // Maps the first slot of each hole to its length.

  // Opens the blocks file that an earlier run has saved. It has `end` slots, including `holes`. No slot is marked free.
  Status adopt(int cache_dir_fd, uint32_t end, Holes holes);
  Status create(int cache_dir_fd);  // Creates the file, unless one was adopted.
  // Truncates the file to `end`, punches `holes`, and syncs the file. It must be the last call.
  Status finish(uint32_t end, const Holes& holes);

  uint32_t size() const { return size_.load(); }  // Number of slots that have disk space.
  uint32_t end() const { return end_.load(); }    // Number of slots including holes.
  // grow() adds and shrink() removes up to `slots` slots, and both return the actual number. shrink() removes only free
  // slots, and leaves those that are held back for reads and for writes of evictable blocks.
  uint32_t grow(uint32_t slots);
  uint32_t shrink(uint32_t slots, uint32_t max_holes);

  Status read(uint32_t slot, MutableByteView page) const;
  void advise_read(uint32_t first_slot, uint32_t count) const;  // Makes the kernel start to read these slots.
  Status write(uint32_t slot, ByteView page) const;
  Status write_run(uint32_t first_slot, std::span<const ByteView> pages) const;  // At most IOV_MAX pages.
  // Returns an error if the kernel failed to write back part of the file. Reads may then return outdated bytes.
  Status check_write_back() const;

 private:
  const BlockSlots slots_;
  Fd fd_;
  std::atomic<uint32_t> size_ = 0, end_ = 0;
  Holes holes_;
};

}  // namespace helium::vfs
