// ScratchCopy is the temporary data directory that an import copies its source into. PostgreSQL recovers it, and the
// pageserver then reads it.
//
// It contains only regular files and directories, so no path leads outside it. A tablespace is stored as the directory
// pg_tblspc/OID, and its original location is only recorded. Paths must be relative and stay inside (CHECK). Nothing is
// synced, because an import does not resume after a crash.
// Memory: one chunk of a file, and the file names of a manifest. Errors: kIo, kNoSpace, and kCorrupt or kInvalid with a
// message for the user. Not thread safe.

#pragma once

#include <filesystem>
#include <functional>

#include "common/base/bytes.h"
#include "common/io/fd.h"
#include "compute/transfer/backup_files.h"
#include "compute/transfer/source_config.h"

namespace helium::transfer {

// Returns the next chunk of a file or stream, which is valid until the next call. The chunk is empty at the end.
using ChunkReader = std::function<Result<ByteView>()>;
inline constexpr size_t kChunkBytes = 256 * 1024;
// These two functions read a file in chunks. The second takes an open file, and uses `path` only in errors.
Result<ChunkReader> read_file_chunks(const std::filesystem::path& path, int more_flags = 0);
ChunkReader read_chunks(Fd opened, const std::filesystem::path& path);

class ScratchCopy {
 public:
  // `pgdata` must be an empty directory.
  explicit ScratchCopy(std::filesystem::path pgdata) : pgdata_(std::move(pgdata)) {}

  const std::filesystem::path& path() const { return pgdata_; }
  Status add_dir(const std::string& path);
  Status add_file(const std::string& path, const ChunkReader& next);
  void add_location(uint32_t tablespace, std::string location) { locations_[tablespace] = std::move(location); }
  // Reads one of kConfigFiles into config(), where it is used only for the report to the user. The file does not become
  // a part of the copy.
  Status add_config_file(const std::string& name, const ChunkReader& next);
  SourceConfig& config() { return config_; }

  // Must be called after the last file. Checks that all tablespaces are present and that a backup matches its manifest,
  // and returns the tablespace locations. Removes tablespace_map, which would make PostgreSQL link to the source's own
  // directories.
  Result<Locations> finish();

 private:
  Status check_manifest() const;

  const std::filesystem::path pgdata_;
  Locations locations_;
  SourceConfig config_;
};

bool path_exists(const std::filesystem::path& path);
// Returns the error for a source that lacks the files of this tablespace.
Error missing_tablespace(uint32_t oid);

}  // namespace helium::transfer
