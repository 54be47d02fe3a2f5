// FreeSpaceMaps: which pages of the maps in the cache storage has not been told of (decision 0005).
//
// Memory: an entry for each page that was written in this life. Errors: a page that goes meanwhile is left out.
// Threads: one at a time.

#pragma once

#include <map>
#include <utility>
#include <vector>

#include "pg/page_message.h"
#include "vfs/cache_inspector.h"

namespace helium::compute {

class FreeSpaceMaps {
 public:
  using Block = std::pair<pg::RelTag, uint32_t>;
  struct Changes {
    std::vector<Bytes> messages;  // main data of records
    std::vector<std::pair<Block, uint32_t>> checksums;
    bool is_all = true;
  };

  // About `most_bytes` of them at most, beginning behind the last one that was told. `copied_lsn`: as in a message.
  Changes changes(const vfs::CacheInspector& cache, const pg::AuxiliaryKey& key, Lsn copied_lsn, size_t most_bytes);
  void note_told(const Changes& changes);

 private:
  std::map<Block, uint32_t> told_;
  Block last_told_;
};

}  // namespace helium::compute
