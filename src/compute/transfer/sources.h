// The sources of an import. Each function writes the needed files (see backup_files.h) into the temporary data
// directory `copy` and never modifies its source. Progress is printed to stderr, and error messages are meant for the
// user. Not thread safe.

#pragma once

#include "compute/transfer/scratch_copy.h"

namespace helium::transfer {

// Called as soon as the major version is known, so that an unsupported source fails before the long copy.
using CheckVersion = std::function<Status(int pg_version)>;

// Copies a data directory with no running server, or a plain-format backup.
Status copy_dir(const std::filesystem::path& dir, const CheckVersion& check_version, ScratchCopy& copy);

// Unpacks one tar of a whole data directory, or pg_basebackup's tars. For the latter, `source` is their directory or
// base.tar.
Status copy_tars(const std::filesystem::path& source, ScratchCopy& copy);
struct TarMember {
  enum class Type { kFile, kDirectory, kSymbolicLink, kOther } type;
  std::string path;  // It lies inside the data directory.
  std::string link_target;
  uint64_t bytes;
  ChunkReader content;
};
// Calls `visit` for each member of an uncompressed tar. The other arguments and the result are as for unpack_tar().
Result<bool> read_tar(const ChunkReader& next, const std::string& destination,
                      const std::function<Status(const TarMember&)>& visit);

// Unpacks one tar, which may be compressed, to `destination` (see tar_destination()). Returns whether the tar had an
// end-of-archive marker. PostgreSQL 14 does not send one.
Result<bool> unpack_tar(const ChunkReader& next, const std::string& destination, ScratchCopy& copy);

// Takes a base backup, including its WAL, over one replication connection.
Status copy_server(const std::string& connection_string, const CheckVersion& check_version, ScratchCopy& copy);

}  // namespace helium::transfer
