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
// Call it before stat(). That is the archiver's only own access to the segment, because its command runs without the
// file layer.
int await_wal_to_archive(const MappedPath& path);

}  // namespace helium::vfs
