// FreeSpaceMaps tracks which free space map pages in the cache have changed since they were last sent to storage
// (decision 0005).
//
// Memory: one entry for each page that was written in this run. Errors: a page that disappears in the meantime is
// skipped.
// Threads: one at a time.

#pragma once

#include <map>
#include <utility>
#include <vector>

#include "common/pg/page/page_message.h"
#include "compute/vfs/cache/cache_inspector.h"

namespace helium::agent {

class FreeSpaceMaps {
 public:
  using Block = std::pair<pg::RelTag, uint32_t>;
  struct Changes {
    std::vector<Bytes> messages;  // The main data of the WAL records to write.
    std::vector<std::pair<Block, uint32_t>> checksums;
    bool is_complete = true;
  };

  // Returns the changed pages, up to about `max_bytes`, starting after the last page that was sent. `copied_lsn` is the
  // LSN as of which the pages are copied, and is stored in each pg::PageMessage.
  Changes changes(const vfs::CacheInspector& cache, const pg::AuxiliaryKey& key, Lsn copied_lsn, size_t max_bytes);
  // Records that these changes are in WAL, so that changes() does not return them again.
  void mark_saved(const Changes& changes);

 private:
  std::map<Block, uint32_t> saved_;
  Block last_saved_;
};

}  // namespace helium::agent
