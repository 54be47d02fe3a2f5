// Classifies the files of a data directory or base backup by name, and parses a backup's small text files.
//
// All functions are pure and treat their input as untrusted. Errors are kInvalid, with a message for the user.
// Source: PostgreSQL 14 to 18 basebackup.c, backup_manifest.c, xlogrecovery.c (read_backup_label, read_tablespace_map).

#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium::transfer {

// Returns whether recovery or storage needs this file or directory. `path` is relative to the data directory.
// Configuration files, signal files, replication slots and unknown files are not needed.
bool is_needed(std::string_view path);
// Returns the OID if `path` is exactly "pg_tblspc/OID".
std::optional<uint32_t> tablespace_of(std::string_view path);

// Returns the name of a tar member without a leading "./" or trailing "/", or "" for the top directory. Rejects a name
// that leads outside the data directory.
Result<std::string> member_path(std::string_view name);
// Returns where in the data directory a pg_basebackup tar is unpacked: "" (for example for base.tar.gz), "pg_wal/" or
// "pg_tblspc/OID/". Returns nullopt for any other file name.
std::optional<std::string> tar_destination(std::string_view file_name);

// Returns the LSN at which recovery starts. Rejects an incremental backup.
Result<Lsn> parse_backup_label(std::string_view text);

using Locations = std::map<uint32_t, std::string>;  // Tablespace locations by OID.
Result<Locations> parse_tablespace_map(std::string_view text);

struct ManifestFile {
  std::string path;
  uint64_t bytes = 0;
  std::optional<uint32_t> crc32c;  // Empty if the manifest uses another algorithm.
};
// Parses a line of backup_manifest, in which PostgreSQL writes one line per file. Returns nullopt if the line does not
// describe a file, or if the name is not valid for a data file.
std::optional<ManifestFile> parse_manifest_line(std::string_view line);

}  // namespace helium::transfer
