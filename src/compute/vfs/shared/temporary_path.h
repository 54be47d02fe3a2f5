// Recognizes the files that count towards an endpoint's limit on temporary files (temporary_files.h).
//
// Pure, and without allocation: the preload library uses it inside PostgreSQL.
// Source: PostgreSQL 14 to 18 fd.c, relpath.c, reorderbuffer.c, async.c.

#pragma once

#include <string_view>

namespace helium::vfs {

// True for the files of sorts, hashes and held cursors, for temporary relations, for transactions that logical decoding
// has spilled, and for the queue of NOTIFY. `path` is relative to the data directory, or to the cache directory for a
// tablespace (tablespace_files.h).
constexpr bool is_temporary_path(std::string_view path) {
  if (path.starts_with("pg_notify/")) return true;
  if (path.starts_with("pg_replslot/")) return path.ends_with(".spill");
  if (!path.starts_with("base/") && !path.starts_with("pg_tblspc/") && !path.starts_with("tablespaces/")) return false;
  if (path.find("/pgsql_tmp/") != path.npos) return true;
  const std::string_view name = path.substr(path.rfind('/') + 1);
  return name.size() > 1 && name[0] == 't' && name[1] >= '0' && name[1] <= '9';
}

}  // namespace helium::vfs
