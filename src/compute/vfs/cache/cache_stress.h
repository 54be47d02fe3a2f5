// CacheStress implements a test mode that evicts every evictable block immediately, and compares it with the page
// fetched from storage.
//
// Errors: A difference is logged and counted.
// Threads: The eviction thread calls evict_and_compare_all(), which waits for storage.

#pragma once

#include <atomic>
#include <vector>

#include "compute/vfs/cache_server.h"
#include "compute/vfs/eviction/evictor.h"

namespace helium::vfs {

class CacheStress {
 public:
  CacheStress(Arena arena, const BlocksFile& file, Evictor& evictor, ComparePages compare)
      : arena_(arena), file_(file), evictor_(evictor), compare_(std::move(compare)) {}

  void evict_and_compare_all(PageSource& source);
  void add_metrics(CacheMetrics& metrics) const;

 private:
  void evict_and_compare(PageSource& source,
                         const std::vector<ResidentBlock>& blocks);  // The blocks belong to one file.

  const Arena arena_;
  const BlocksFile& file_;
  Evictor& evictor_;
  const ComparePages compare_;
  std::atomic<uint64_t> compared_ = 0, differences_ = 0;
};

}  // namespace helium::vfs
