#include "pageserver/layer/files/block_cache.h"

#include <atomic>

namespace helium::layer {

const std::shared_ptr<BlockCache>& BlockCache::process_wide() {
  static const std::shared_ptr<BlockCache> cache = std::make_shared<BlockCache>(64 << 20);
  return cache;
}

uint64_t BlockCache::new_file_id() {
  static std::atomic<uint64_t> next{1};
  return next.fetch_add(1, std::memory_order_relaxed);
}

CacheStats BlockCache::stats() const {
  const CacheStats a = data_.stats(), b = index_.stats();
  return {a.hits + b.hits, a.misses + b.misses, a.bytes + b.bytes, a.capacity_bytes + b.capacity_bytes};
}

}  // namespace helium::layer
