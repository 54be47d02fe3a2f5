// Reads, writes and truncates relation and SLRU files, using the block states of block_state.h. The files on disk are
// empty: their sizes are in the arena, and their contents in slots. blocks.cc has the reads, and block_writes.cc the
// modifications.
//
// Errors: Those of the system call, and two more. EIO means that storage could not return the block, or that the
// descriptor belongs to a removed file. ECANCELED means that the wait was ended by a query cancel or termination. A
// base backup that reads a removed file gets end-of-file instead of EIO.

#pragma once

#include <sys/stat.h>
#include <sys/types.h>
#include <sys/uio.h>

#include "compute/vfs/preload/process.h"

namespace helium::vfs {

// If `caller` is given, a cancel may raise PostgreSQL's ERROR from inside this call instead of returning ECANCELED. See
// send_request() in process.h.
ssize_t read_blocks(int fd, const iovec* iov, int count, off_t offset, const void* caller = nullptr);
ssize_t write_blocks(int fd, const iovec* iov, int count, off_t offset);
int truncate_blocks(int fd, off_t length);
// Extends a file with zero blocks up to offset + length, and keeps its existing contents.
int allocate_blocks(int fd, off_t offset, off_t length);
// Implements POSIX_FADV_WILLNEED: the agent prefetches the absent blocks, and the kernel the present ones.
void advise_blocks(int fd, off_t offset, off_t length);
// Replaces the size in a stat result from the kernel with the file's size from the arena.
void fill_stat_size(EntryRef file, struct stat& result);

// Discards all blocks from `from` on, so that they read as zeros if the file grows again. The caller must hold the
// file's ResizeLock. If `from` lies inside a chunk of 64 blocks, the caller must have allocated that chunk with
// Arena::touch_cell().
void discard_from(Entry& entry, uint32_t from);

// Makes readers of a file wait while it is truncated or removed, because discarded blocks look like zeros before the
// size has changed. Use it under the file's ResizeLock, around discard_from() and the change of size or the removal.
class ResizeGuard {
 public:
  explicit ResizeGuard(Entry& entry) : entry_(entry) { entry_.resize_seq.fetch_add(1); }
  ~ResizeGuard() { entry_.resize_seq.fetch_add(1); }
  ResizeGuard(const ResizeGuard&) = delete;
  ResizeGuard& operator=(const ResizeGuard&) = delete;

 private:
  Entry& entry_;
};

}  // namespace helium::vfs
