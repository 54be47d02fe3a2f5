// CacheStress: a mode for tests in which every block that may leave does so at once, after it was fetched and compared.
//
// Errors: a difference is logged and counted. Threads: drop_all() from the keeper's, which waits for storage here.

#pragma once

#include <atomic>
#include <vector>

#include "vfs/cache_server.h"
#include "vfs/evictor.h"

namespace helium::vfs {

class CacheStress {
 public:
  CacheStress(Arena arena, const BlocksFile& file, Evictor& evictor, ComparePages compare)
      : arena_(arena), file_(file), evictor_(evictor), compare_(std::move(compare)) {}

  void drop_all(PageSource& source);
  void add_metrics(CacheMetrics& metrics) const;

 private:
  void drop(PageSource& source, const std::vector<Resident>& blocks);  // of one file

  const Arena arena_;
  const BlocksFile& file_;
  Evictor& evictor_;
  const ComparePages compare_;
  std::atomic<uint64_t> compared_ = 0, differences_ = 0;
};

}  // namespace helium::vfs
