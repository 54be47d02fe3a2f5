// ScratchCopy: the data directory that a source is copied into, for PostgreSQL to recover and the pageserver to read.
//
// It has plain files and folders only, so nothing leads out of it: a tablespace is the folder pg_tblspc/OID, and its location
// is only noted. Paths are relative and stay inside (CHECK). Nothing is synced: an import does not outlive a crash.
// Memory: a piece, and the names of a manifest. Errors: kIo, kNoSpace; kCorrupt and kInvalid are for the user. Threads: one.

#pragma once

#include <filesystem>
#include <functional>

#include "base/bytes.h"
#include "io/fd.h"
#include "transfer/backup_files.h"
#include "transfer/source_config.h"

namespace helium::transfer {

// The next piece of a file or stream, valid until the next call; empty at the end.
using NextBytes = std::function<Result<ByteView>()>;
inline constexpr size_t kPieceBytes = 256 * 1024;
Result<NextBytes> pieces_of_file(const std::filesystem::path& path, int more_flags = 0);
NextBytes pieces_of(Fd opened, const std::filesystem::path& path);

class ScratchCopy {
 public:
  explicit ScratchCopy(std::filesystem::path pgdata) : pgdata_(std::move(pgdata)) {}  // an empty folder

  const std::filesystem::path& path() const { return pgdata_; }
  Status add_folder(const std::string& path);
  Status add_file(const std::string& path, const NextBytes& next);
  void add_location(uint32_t tablespace, std::string location) { locations_[tablespace] = std::move(location); }
  // Reads one of kConfigFiles into config(). The file does not become a part of the copy.
  Status add_config_file(const std::string& name, const NextBytes& next);
  SourceConfig& config() { return config_; }

  // After the last file: all tablespaces came, and a backup is what its manifest says. Takes tablespace_map away, by which
  // PostgreSQL would link to the source's own folders.
  Result<Locations> finish();

 private:
  Status check_manifest() const;

  const std::filesystem::path pgdata_;
  Locations locations_;
  SourceConfig config_;
};

bool is_there(const std::filesystem::path& path);
Error missing_tablespace(uint32_t oid);

}  // namespace helium::transfer
