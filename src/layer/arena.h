// Arena: memory that is taken piece by piece, aligned to 8, and goes all at once.
//
// Chunks grow with what is used, so a small arena is small. A large one asks for huge pages: who walks it at random, as a flush
// does, would else wait for the page tables most of the time. The process keeps them for the next arena, until release_spare_pages().
// Threads: allocate() by one at a time; the rest from any.

#pragma once

#include <algorithm>
#include <atomic>
#include <memory>
#include <vector>

#include "base/bytes.h"

namespace helium::layer {

class Arena {
 public:
  static constexpr size_t kHugePageBytes = 2 << 20;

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
  static void release_spare_pages(uint64_t leave_bytes = 0);

 private:
  struct Free {
    size_t size;
    void operator()(void* chunk) const;
  };
  MutableByteView add_chunk(size_t size);

  std::vector<std::unique_ptr<void, Free>> chunks_;
  MutableByteView rest_;
  std::atomic<uint64_t> bytes_{0};
};

}  // namespace helium::layer
