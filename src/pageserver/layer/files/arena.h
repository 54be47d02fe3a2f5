// Arena is a bump allocator: it hands out memory aligned to 8 bytes and frees all of it when it is destroyed.
//
// Chunks grow with the memory in use, so a small arena stays small. A large arena uses huge pages, because random
// access, as in a flush, would otherwise spend most of its time on TLB misses. The process keeps freed huge pages for
// the next arena until release_spare_pages() is called.
// Thread safety: only one thread at a time may call allocate(). The other functions are safe from any thread.

#pragma once

#include <algorithm>
#include <atomic>
#include <memory>
#include <vector>

#include "common/base/bytes.h"

namespace helium::layer {

class Arena {
 public:
  static constexpr size_t kHugePageBytes = 2 << 20;

  std::byte* allocate(size_t size) {
    size = (size + 7) & ~size_t{7};
    if (size > free_space_.size()) {
      const size_t chunk_bytes = std::clamp<size_t>(bytes() / 2, 512, kHugePageBytes);
      // A large allocation gets a chunk of its own, so that the free space of the current chunk is not wasted.
      if (size > chunk_bytes / 4) return add_chunk(size).data();
      free_space_ = add_chunk(chunk_bytes);
    }
    std::byte* allocated = free_space_.data();
    free_space_ = free_space_.subspan(size);
    return allocated;
  }
  uint64_t bytes() const { return bytes_.load(std::memory_order_relaxed); }
  // Returns the spare huge pages of the process to the kernel, except for `keep_bytes`.
  static void release_spare_pages(uint64_t keep_bytes = 0);

 private:
  struct Free {
    size_t size;
    void operator()(void* chunk) const;
  };
  MutableByteView add_chunk(size_t size);

  std::vector<std::unique_ptr<void, Free>> chunks_;
  MutableByteView free_space_;
  std::atomic<uint64_t> bytes_{0};
};

}  // namespace helium::layer
