// Who is about to read a segment of pg_wal has the agent fetch what lies before the compute's start (vfs/wal_request.h).
// Errors: 0, or an errno. Source: PostgreSQL 14 to 18 xlogutils.c, walsender.c, pgarch.c.

#pragma once

#include "vfs/path_map.h"

namespace helium::vfs {

// Before an open for reading.
int await_wal_to_read(const char* name, const MappedPath& path);
// Before a stat, which is all that the archiver does itself: its command runs without the file layer.
int await_wal_to_archive(const MappedPath& path);

}  // namespace helium::vfs
