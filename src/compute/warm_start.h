// WarmStart: what one life takes over of an earlier one's cache, and what it leaves to the next (docs/warm_start.md).
//
// Errors: none; whatever goes wrong makes a start cold, and the log says why.
// Threads: adopt() on the one that prepares; afterwards why_cold() from any, the rest from the main one.

#pragma once

#include <string>

#include "compute/bootstrap_files.h"
#include "compute/endpoint_spec.h"
#include "vfs/cache_server.h"

namespace helium::compute {

class WarmStart {
 public:
  explicit WarmStart(const EndpointSpec& spec) : spec_(spec) {}

  // pgdata is written, the cache is not started yet. What was kept is gone afterwards, adopted or not.
  void adopt(Lsn start_lsn, const FileNeeds& notes, vfs::CacheServer& cache);
  // PostgreSQL takes connections.
  void prewarm(const FileNeeds& notes, vfs::CacheServer& cache) const;
  // PostgreSQL has shut down cleanly, its WAL is committed up to the seal, and the cache is stopped.
  // Returns whether the cache was saved.
  bool keep(const vfs::CacheSeal& seal, vfs::CacheServer& cache) const;

  const std::string& why_cold() const { return why_cold_; }  // empty: it is warm

 private:
  Status try_to_adopt(const vfs::CacheSeal& now, vfs::CacheServer& cache) const;

  const EndpointSpec& spec_;
  std::string why_cold_;
};

}  // namespace helium::compute
