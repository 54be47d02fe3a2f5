// Handles the files of pg_wal. Writes are counted and reported to the agent, and a sync waits for the safekeeper
// quorum. Segments that are still being created (xlogtemp.PID) only get the protection against a full disk.
//
// Errors: Those of the system call. A write that runs out of space takes some from the WAL reserve and retries.

#pragma once

#include <sys/types.h>
#include <sys/uio.h>

#include "compute/vfs/preload/process.h"

namespace helium::vfs {

// A negative `offset` means the file's current position.
ssize_t write_wal(int fd, const iovec* iov, int count, off_t offset);
int sync_wal(int fd);

}  // namespace helium::vfs
