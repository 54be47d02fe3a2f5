// Limits the memory of parallel queries and parallel index builds, so that one that needs too much fails alone.
//
// The agent limits the private memory of each process with RLIMIT_DATA (compute/agent/postgres/process_memory_limit.h).
// A parallel statement has several processes, and dynamic shared memory, so it could still reach the endpoint's limit.
// The kernel would then kill a process, which ends all sessions. So the same limit also applies to this sum:
//
//   - All segments of dynamic shared memory.
//   - The private memory of the processes that run a parallel statement, beyond an allowance for each.
//
// A process marks itself with an empty file in the directory of the segments, until its transaction ends. The hooks for
// malloc() and realloc() check the sum after each 8 MB. A refused allocation fails with ENOMEM, which PostgreSQL
// reports as error 53200. Without RLIMIT_DATA, nothing is refused.
//
// Threads: The hooks are thread safe, and refuse only calls from PostgreSQL's own code. Source: PostgreSQL 14 to 19
// dsm_impl.c, aset.c; /proc/PID/statm in proc(5).

#pragma once

#include <stdint.h>

namespace helium::vfs {

// Call this once in the postmaster, after it has initialized its memory contexts.
void limit_parallel_memory();

// Call this when PostgreSQL has created the empty file of a segment.
void note_new_segment(int fd);

// Returns false if `fd` is the new segment, and a size of `bytes` would exceed the limit.
bool may_allocate_segment(int fd, uint64_t bytes);

}  // namespace helium::vfs
