// BootstrapFiles writes those files of a timeline that may be numerous or large (two-phase state, slots, snapshots,
// mappings, statistics) into the data directory as their pieces arrive. It also collects what they require of the
// compute.
//
// A file with missing pieces, or whose pieces disagree about its size, was never saved completely and is left out.
// Ownership: the caller owns the directory.
// Errors: kIo, kNoSpace, kInvalid for a path that is not on the allowlist, kCorrupt for a damaged slot state file.
// Threads: not thread-safe.

#pragma once

#include <filesystem>
#include <map>
#include <optional>
#include <string>

#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/wire/page_service.h"

namespace helium::agent {

// What the timeline's files require of the compute's settings and startup.
struct FileRequirements {
  int32_t prepared_transactions = 0;
  int32_t slots = 0;
  bool logical = false;  // True if at least one slot is logical.
  // This field and the following ones come from small state files that an earlier agent saved in WAL
  // (common/pg/files/auxiliary_file.h).
  std::optional<Lsn> archive_lsn;
  bool owns_subscriptions = false;
  bool admin_has_password = false;
  uint64_t cache_token = 0;
  Bytes hot_blocks;
};

class BootstrapFiles {
 public:
  explicit BootstrapFiles(std::filesystem::path pgdata) : pgdata_(std::move(pgdata)) {}

  Status add(const wire::BootstrapPiece& piece);
  // Removes incomplete files and returns the requirements. Call it after the last piece.
  Result<FileRequirements> finish();

 private:
  struct Progress {
    uint64_t file_size = 0;
    uint64_t bytes = 0;
    bool sizes_disagree = false;
  };
  Status register_slot(const wire::BootstrapPiece& piece, bool& keep);
  Status write(const wire::BootstrapPiece& piece);
  Status mark_restored(const std::string& path, uint64_t size);

  const std::filesystem::path pgdata_;
  std::map<std::string, Progress> partial_files_;
  FileRequirements requirements_;
};

}  // namespace helium::agent
