#include "pageserver/layer/files/block_cache.h"

#include <atomic>
#include <cstdlib>

namespace helium::layer {

const std::shared_ptr<BlockCache>& BlockCache::process_wide() {
  static const std::shared_ptr<BlockCache> cache = [] {
    uint64_t capacity_bytes = 64 << 20;
    if (const char* text = std::getenv("HELIUM_BLOCK_CACHE_BYTES")) capacity_bytes = std::strtoull(text, nullptr, 10);
    return std::make_shared<BlockCache>(capacity_bytes);
  }();
  return cache;
}

uint64_t BlockCache::new_file_id() {
  static std::atomic<uint64_t> next{1};
  return next.fetch_add(1, std::memory_order_relaxed);
}

}  // namespace helium::layer
