#include "layer/arena.h"

#include <sys/mman.h>

#include <cstdlib>
#include <mutex>

#include "base/check.h"
#include "base/sanitized.h"

namespace helium::layer {
namespace {

// One layer's worth goes from a layer that was flushed to the next open one: the kernel would zero it first.
constexpr size_t kSpareHugePagesMax = 32;
std::mutex spare_huge_pages_mutex;
void* spare_huge_pages[kSpareHugePagesMax];
size_t spare_huge_page_count = 0;

bool is_huge_page(size_t size) { return size == Arena::kHugePageBytes && !kSanitized; }  // sanitizers watch malloc

void* take_huge_page() {
  if (const std::lock_guard lock(spare_huge_pages_mutex); spare_huge_page_count > 0) return spare_huge_pages[--spare_huge_page_count];
  // Linux aligns a mapping of this size from 6.7 on; before, it may get small pages.
  void* chunk = mmap(nullptr, Arena::kHugePageBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (chunk == MAP_FAILED) return nullptr;
  madvise(chunk, Arena::kHugePageBytes, MADV_HUGEPAGE);
  return chunk;
}

}  // namespace

void Arena::Free::operator()(void* chunk) const {
  if (!is_huge_page(size)) return std::free(chunk);
  if (const std::lock_guard lock(spare_huge_pages_mutex); spare_huge_page_count < kSpareHugePagesMax) {
    spare_huge_pages[spare_huge_page_count++] = chunk;
    return;
  }
  munmap(chunk, size);
}

MutableByteView Arena::add_chunk(size_t size) {
  void* chunk = is_huge_page(size) ? take_huge_page() : std::malloc(size);
  CHECK(chunk != nullptr);
  chunks_.emplace_back(chunk, Free{size});
  bytes_.fetch_add(size, std::memory_order_relaxed);
  return {static_cast<std::byte*>(chunk), size};
}

}  // namespace helium::layer
