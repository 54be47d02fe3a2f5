// Reading, writing and truncating files of blocks, over the states of block_state.h.
//
// Errors: as the system call, plus EIO (storage could not give the block, or the file was removed and the fd is
//   of its earlier life) and ECANCELED (the wait was ended because somebody wants the query out). A base backup that
//   reads a removed file gets the end of the file instead of EIO.
// The files themselves are empty: sizes are in the arena, bytes in slots. blocks.cc reads, block_writes.cc changes.

#pragma once

#include <sys/stat.h>
#include <sys/types.h>
#include <sys/uio.h>

#include "vfs/preload/process.h"

namespace helium::vfs {

// `caller`: see ask(); the call may then be left by PostgreSQL's ERROR instead of ECANCELED.
ssize_t read_blocks(int fd, const iovec* iov, int count, off_t offset, const void* caller = nullptr);
ssize_t write_blocks(int fd, const iovec* iov, int count, off_t offset);
int truncate_blocks(int fd, off_t length);
// Extends a file with zero blocks up to `length`, keeping what is there.
int allocate_blocks(int fd, off_t offset, off_t length);
void advise_blocks(int fd, off_t offset, off_t length);
// Puts the file's size into what the kernel has said of its name.
void tell_size(EntryRef file, struct stat& result);

// Under the file's ShapeLock: everything at and behind block `from` is gone, and zeros if it ever comes back. The chunk that
// is cut in two, if any, has cells.
void discard_from(Entry& entry, uint32_t from);

// Under the file's ShapeLock, around discard_from and what shortens or removes the file: who
// reads meanwhile waits, since the blocks that go already look like zeros.
class ShapeChange {
 public:
  explicit ShapeChange(Entry& entry) : entry_(entry) { entry_.shape.fetch_add(1); }
  ~ShapeChange() { entry_.shape.fetch_add(1); }
  ShapeChange(const ShapeChange&) = delete;
  ShapeChange& operator=(const ShapeChange&) = delete;

 private:
  Entry& entry_;
};

}  // namespace helium::vfs
