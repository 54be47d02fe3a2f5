// Makes the agent fetch WAL from before the compute's start when a process is about to read a segment of pg_wal
// (compute/vfs/shared/wal_request.h).
//
// Errors: The functions return 0 or an errno.
// Source: PostgreSQL 14 to 18 xlogutils.c, walsender.c, pgarch.c.

#pragma once

#include "compute/vfs/shared/path_map.h"

namespace helium::vfs {

// Call it before a segment is opened for reading.
int await_wal_to_read(const char* name, const MappedPath& path);
// In the archiver, waits until the segment is in pg_wal. Call it before stat() of a segment. That call is the last
// chance to fetch the segment, because archive_command runs without the file layer.
int await_wal_to_archive(const MappedPath& path);

}  // namespace helium::vfs
