// Prefetches the heap blocks of B-tree index scans, for which PostgreSQL gives no advice.
//
// When the blocks that a process fetches follow the order of the last leaf page that it has read, the next ones are
// sent to the agent as hints. A wrong guess cannot change a result. A leaf that is found in shared buffers is not seen.
// Threads: Only the process's main thread.

#pragma once

#include "compute/vfs/shared/arena.h"

namespace helium::vfs {

// Reports the read of one whole page. `was_fetched` is true for its first read since it came from storage.
void prefetch_for_index_scan(EntryRef file, uint32_t blkno, const std::byte* page, bool was_fetched);

}  // namespace helium::vfs
