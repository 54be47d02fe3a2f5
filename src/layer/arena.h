// Arena: memory that is taken piece by piece, aligned to 8, and goes all at once.
//
// Chunks grow with what is used, so a small arena is small. A large one asks for huge pages: who walks it at random, as a flush
// does, would else wait for the page tables most of the time. Threads: allocate() by one at a time; bytes() from any.

#pragma once

#include <sys/mman.h>

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <memory>
#include <vector>

#include "base/bytes.h"
#include "base/check.h"

namespace helium::layer {

class Arena {
 public:
  std::byte* allocate(size_t size) {
    size = (size + 7) & ~size_t{7};
    if (size > rest_.size()) {
      const size_t chunk_bytes = std::clamp<size_t>(bytes() / 2, 512, kHugePageBytes);
      if (size > chunk_bytes / 4) return add_chunk(size).data();  // the current one goes on
      rest_ = add_chunk(chunk_bytes);
    }
    std::byte* taken = rest_.data();
    rest_ = rest_.subspan(size);
    return taken;
  }
  uint64_t bytes() const { return bytes_.load(std::memory_order_relaxed); }

 private:
  static constexpr size_t kHugePageBytes = 2 << 20;
  struct Free {
    size_t size;
    void operator()(void* chunk) const { size == kHugePageBytes ? (void)munmap(chunk, size) : std::free(chunk); }
  };

  // Linux aligns a mapping of this size from 6.7 on; before, those that adjoin have huge pages in common.
  static void* map_huge_page() {
    void* chunk = mmap(nullptr, kHugePageBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (chunk == MAP_FAILED) return nullptr;
    madvise(chunk, kHugePageBytes, MADV_HUGEPAGE);
    return chunk;
  }
  MutableByteView add_chunk(size_t size) {
    void* chunk = size == kHugePageBytes ? map_huge_page() : std::malloc(size);
    CHECK(chunk != nullptr);
    chunks_.emplace_back(chunk, Free{size});
    bytes_.fetch_add(size, std::memory_order_relaxed);
    return {static_cast<std::byte*>(chunk), size};
  }

  std::vector<std::unique_ptr<void, Free>> chunks_;
  MutableByteView rest_;
  std::atomic<uint64_t> bytes_{0};
};

}  // namespace helium::layer
