// The files of a data directory or base backup, by their names and small texts.
//
// Pure; all input is untrusted. Errors: kInvalid, for the user.
// Source: PostgreSQL 14 to 18 basebackup.c, backup_manifest.c, xlogrecovery.c (read_backup_label, read_tablespace_map).

#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/lsn.h"
#include "base/result.h"

namespace helium::transfer {

// Whether recovery or storage needs this file or folder, relative to the data directory. Configuration, signal files,
// replication slots and whatever we do not know are not needed.
bool is_needed(std::string_view path);
// Of exactly "pg_tblspc/OID".
std::optional<uint32_t> tablespace_of(std::string_view path);

// The name of a tar's member without "./" before and "/" behind; "" for the top. Refuses one that leads outside.
Result<std::string> member_path(std::string_view name);
// Where in the data directory a tar of pg_basebackup belongs: "" for base.tar.gz, "pg_wal/", "pg_tblspc/OID/". None: no such name.
std::optional<std::string> place_of_tar(std::string_view file_name);

// Where recovery begins. Refuses an incremental backup.
Result<Lsn> parse_backup_label(std::string_view text);

using Locations = std::map<uint32_t, std::string>;  // of tablespaces
Result<Locations> parse_tablespace_map(std::string_view text);

struct ManifestFile {
  std::string path;
  uint64_t bytes = 0;
  std::optional<uint32_t> crc32c;  // none: another algorithm
};
// PostgreSQL writes a line for each file. None: another line, or a name that no data file has.
std::optional<ManifestFile> parse_manifest_line(std::string_view line);

}  // namespace helium::transfer
