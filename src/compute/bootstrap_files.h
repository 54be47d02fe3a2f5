// BootstrapFiles: writes the files of a timeline that may be many or large (two-phase, slots, snapshots, mappings, statistics)
// into the data directory, as their pieces come, and says what they ask of the compute.
//
// A file without all of its pieces, or with pieces of two sizes, was never complete: it is left out.
// Ownership: the folder is the caller's. Errors: kIo, kNoSpace; kInvalid: a path that is not on the short list; kCorrupt: the
// state of a slot. Threads: one.

#pragma once

#include <filesystem>
#include <map>
#include <optional>
#include <string>

#include "base/lsn.h"
#include "base/result.h"
#include "wire/page_service.h"

namespace helium::compute {

// What the files of the timeline ask of the compute.
struct FileNeeds {
  int32_t prepared_transactions = 0;
  int32_t slots = 0;
  bool logical = false;         // one of them is
  std::optional<Lsn> archive_lsn;  // the agent's notes: pg/auxiliary_file.h
  bool owns_subscriptions = false;
  bool admin_has_password = false;
  uint64_t cache_token = 0;
  Bytes hot_blocks;
};

class BootstrapFiles {
 public:
  explicit BootstrapFiles(std::filesystem::path pgdata) : pgdata_(std::move(pgdata)) {}

  Status add(const wire::BootstrapPiece& piece);
  // After the last piece.
  Result<FileNeeds> finish();

 private:
  struct Progress {
    uint64_t file_size = 0;
    uint64_t bytes = 0;
    bool mixed = false;
  };
  Status take_slot(const wire::BootstrapPiece& piece, bool& keep);
  Status write(const wire::BootstrapPiece& piece);
  Status mark(const std::string& path, uint64_t size);

  const std::filesystem::path pgdata_;
  std::map<std::string, Progress> in_pieces_;
  FileNeeds needs_;
};

}  // namespace helium::compute
