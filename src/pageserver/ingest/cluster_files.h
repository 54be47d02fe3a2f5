// ClusterFiles lists the files of a stock PostgreSQL data directory that make up a timeline, in key order.
//
// It omits free space maps (VACUUM recreates them), temporary relations, and all forks of unlogged relations except the
// init fork. It uses a few bytes of memory per file. list() returns kCorrupt if part of a relation is missing, or kIo.
// It can be called from any thread.

#pragma once

#include <filesystem>
#include <map>
#include <vector>

#include "common/base/result.h"
#include "common/pg/rel.h"

namespace helium::pageserver {

struct ClusterFiles {
  // For a base backup, `large_files` has the sizes of the relation files that are not in the directory. Its segments
  // may
  // also be short, because they were copied at different times.
  static Result<ClusterFiles> list(const std::filesystem::path& data_dir, int pg_version, uint32_t catalog_version,
                                   const std::map<pg::RelFile, uint64_t>* large_files = nullptr);

  std::vector<uint32_t> tablespaces;  // Excludes pg_default and pg_global.
  // Database directories by (spcnode, dbnode), including "global".
  std::map<std::pair<uint32_t, uint32_t>, std::filesystem::path> databases;
  std::map<pg::RelFile, uint64_t> rel_bytes;
  std::map<pg::RelTag, uint32_t> fork_blocks;
  std::map<pg::SlruSegment, uint64_t> slru_bytes;
  std::map<uint32_t, std::filesystem::path> twophase;  // Two-phase state files by xid.

  uint64_t block_bytes() const;  // Returns the total size of relation and SLRU files.
};

}  // namespace helium::pageserver
