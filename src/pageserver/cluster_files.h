// ClusterFiles: which files of a stock data directory a timeline is made of, in the order of their keys.
//
// Left out: free space maps (VACUUM makes them anew), temporary relations, and of unlogged ones all but the init fork.
// Memory: some bytes for each file. Errors: kCorrupt: a relation lacks a part; kIo. Threads: any.

#pragma once

#include <filesystem>
#include <map>
#include <vector>

#include "base/result.h"
#include "pg/rel.h"

namespace helium::pageserver {

struct ClusterFiles {
  static Result<ClusterFiles> list(const std::filesystem::path& data_dir, int pg_version, uint32_t catalog_version);

  std::vector<uint32_t> tablespaces;                                         // but for the two that all have
  std::map<std::pair<uint32_t, uint32_t>, std::filesystem::path> databases;  // folders by (spcnode, dbnode); also "global"
  std::map<pg::RelFile, uint64_t> rel_bytes;
  std::map<pg::RelTag, uint32_t> fork_blocks;
  std::map<pg::SlruSegment, uint64_t> slru_bytes;
  std::map<uint32_t, std::filesystem::path> twophase;  // by xid

  uint64_t block_bytes() const;  // of relations and SLRUs
};

}  // namespace helium::pageserver
