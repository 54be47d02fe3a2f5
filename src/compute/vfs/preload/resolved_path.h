// ResolvedPath resolves a path from PostgreSQL into its meaning for the file layer (`path`) and the name to pass to
// libc (`name`).
//
// The name differs from the given path when a tablespace is accessed by its location, as a base backup does
// ("/mnt/fast/PG_15_202209061/5/16384"). The location holds no files, so such a path is rewritten to pg_tblspc/OID/…
// For other paths the only extra cost is a search for "/PG_" in unrecognized absolute paths.

#pragma once

#include "compute/vfs/shared/path_map.h"

namespace helium::vfs {

class ResolvedPath {
 public:
  explicit ResolvedPath(const char* given);
  ResolvedPath(const ResolvedPath&) = delete;
  ResolvedPath& operator=(const ResolvedPath&) = delete;

  const char* name;
  MappedPath path;

  bool is(PathKind kind) const { return path.kind == kind; }
  bool is_file() const { return is(PathKind::kRelFile) || is(PathKind::kSlruFile); }
  bool is_wal() const { return is(PathKind::kWalFile) || is(PathKind::kWalTemp); }
  bool is_database() const { return is(PathKind::kRelDir) && path.dbnode != 0; }
  // Returns true for an absolute path that the file layer does not manage, and false for every other path.
  bool is_absolute() const { return absolute_; }
  // If the path is LOCATION/PG_15_… of a tablespace that is being created, returns the name of that directory, or else
  // null. The directory is never created at LOCATION.
  const char* new_version_dir() const;

 private:
  bool rewrite_tablespace_location();

  bool absolute_ = false;
  char buffer_[1200];  // MAXPGPATH is 1024
};

}  // namespace helium::vfs
