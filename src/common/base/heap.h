// Makes glibc's malloc return the memory that a daemon has freed. Without these calls, an idle daemon keeps as much as
// it used at its peak. They have no effect with a sanitizer's allocator.

#pragma once

#include <malloc.h>

namespace helium {

// Limits the free memory at the end of the heaps. By default, one large buffer raises that limit to as much as 64 MB
// for each of eight heaps per core (mallopt(3)). Call it at the start of main().
inline void limit_free_heap_memory() {
  mallopt(M_MMAP_THRESHOLD, 2 << 20);
  mallopt(M_TRIM_THRESHOLD, 2 << 20);
}

// Returns the free pages between allocations to the kernel. It takes milliseconds, and is thread safe.
inline void release_free_heap_memory() { malloc_trim(0); }

}  // namespace helium
