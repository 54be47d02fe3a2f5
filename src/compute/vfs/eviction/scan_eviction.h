// ScanEviction evicts the blocks behind the first sequential scan of a large relation, even if the cache has free
// space. The scan then reuses a few slots instead of copying the relation to the disk. A block that is read twice, or
// that is fetched a second time, stays as usual.
//
// Ownership: The objects passed in must outlive it.
// Threads: Thread-safe.

#pragma once

#include <deque>
#include "common/base/threads/mutex.h"
#include "compute/vfs/shared/arena.h"

namespace helium::vfs {

class Evictor;

class ScanEviction {
 public:
  struct Options {
    uint32_t large_blocks = 32768;    // A relation of at least this size is large.
    uint32_t distance_blocks = 2048;  // A block is evicted when scans have fetched this many further blocks.
  };

  ScanEviction(Arena arena, Evictor& evictor, Options options) : arena_(arena), evictor_(evictor), options_(options) {}

  // Reports that readahead has fetched a block, whose state was `before`.
  void on_fetched(const Arena::KeyedEntry& file, uint32_t blkno, BlockWord before);

 private:
  struct ScannedBlock {
    EntryRef file;
    uint32_t blkno;
    bool was_evicted = false;
  };

  void try_to_evict(ScannedBlock& block);

  const Arena arena_;
  Evictor& evictor_;
  const Options options_;
  Mutex mutex_;
  std::deque<ScannedBlock> blocks_ GUARDED_BY(mutex_);  // Newest first.
};

}  // namespace helium::vfs
