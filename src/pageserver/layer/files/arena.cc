#include "pageserver/layer/files/arena.h"

#include <sys/mman.h>

#include <cstdlib>
#include <utility>

#include "common/base/check.h"
#include "common/base/testing/sanitized.h"
#include "common/base/threads/mutex.h"

namespace helium::layer {
namespace {

// The huge pages of a flushed layer are reused for the next open layer, because the kernel would have to zero new ones.
// The spare pages form a linked list: each page starts with the address of the next.
Mutex spare_huge_pages_mutex;
void* spare_huge_pages GUARDED_BY(spare_huge_pages_mutex) = nullptr;
uint64_t spare_bytes GUARDED_BY(spare_huge_pages_mutex) = 0;

void* take_spare_huge_page(uint64_t keep_bytes = 0) {
  const MutexLock lock(spare_huge_pages_mutex);
  if (spare_bytes <= keep_bytes) return nullptr;
  spare_bytes -= Arena::kHugePageBytes;
  return std::exchange(spare_huge_pages, load<void*>(spare_huge_pages));
}

// Returns true if a chunk of this size is allocated as a huge page. Sanitizer builds use malloc for all chunks instead,
// because the sanitizers can check only that memory.
bool is_huge_page(size_t size) { return size == Arena::kHugePageBytes && !kSanitized; }

void* take_huge_page() {
  if (void* spare = take_spare_huge_page()) return spare;
  // Linux 6.7 and later align a mapping of this size to a huge page boundary. On older kernels it may be unaligned, and
  // then consists of normal pages.
  void* chunk = mmap(nullptr, Arena::kHugePageBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (chunk == MAP_FAILED) return nullptr;
  madvise(chunk, Arena::kHugePageBytes, MADV_HUGEPAGE);
  return chunk;
}

}  // namespace

void Arena::Free::operator()(void* chunk) const {
  if (!is_huge_page(size)) return std::free(chunk);
  const MutexLock lock(spare_huge_pages_mutex);
  store(chunk, std::exchange(spare_huge_pages, chunk));
  spare_bytes += size;
}

void Arena::release_spare_pages(uint64_t keep_bytes) {
  while (void* spare = take_spare_huge_page(keep_bytes)) munmap(spare, kHugePageBytes);
}

MutableByteView Arena::add_chunk(size_t size) {
  void* chunk = is_huge_page(size) ? take_huge_page() : std::malloc(size);
  CHECK(chunk != nullptr);
  chunks_.emplace_back(chunk, Free{size});
  bytes_.fetch_add(size, std::memory_order_relaxed);
  return {static_cast<std::byte*>(chunk), size};
}

}  // namespace helium::layer
