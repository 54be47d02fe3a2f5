// Handles a full disk inside PostgreSQL's processes. compute/vfs/eviction/disk_space_manager.h defines which files may
// grow.
//
// Errors: Errors are errno values.
// Threads: Any thread may call these functions.

#pragma once

#include <errno.h>
#include <sys/types.h>

#include "compute/vfs/preload/process.h"

namespace helium::vfs {

// Returns whether a failed write would be worse than an ERROR. In a critical section it is a PANIC, and if the
// checkpointer fails, no WAL is ever removed.
bool must_not_fail();

// Releases space for a write of `bytes` from the WAL reserve, and marks the disk as full so that other files do not
// grow. Preserves errno.
bool take_from_reserve(uint64_t bytes);

// Returns the priority with which a written block needs a slot. `is_unevictable` means that the block will not be
// evictable.
SlotPriority slot_priority_of_write(const EntryKey& file, bool is_unevictable);
// Waits until a slot is free, though another process may take it first. Returns 0 or ENOSPC. Raises `need` to urgent
// for the checkpointer on a full disk, and for a canceled query, which PostgreSQL then ends with its own error. The
// caller must not be in the middle of writing a block, or hold a ResizeLock.
int wait_for_slot(SlotPriority& need);

// How often one write may request disk space from the agent. One request may not be enough, because another process may
// take the freed space first.
inline constexpr int kMaxSpaceRequests = 3;

// Returns whether a write of `bytes` ran out of space, either by failing with such an errno or by being short.
bool hit_full_disk(long result, uint64_t bytes);

// While `write` fails for lack of disk space, write_with_reserve() releases space from the WAL reserve and calls it
// again. It gives up after kMaxReserveAttempts attempts. That many would release more than the whole reserve, so
// something other than space must be lacking, such as inodes.
inline constexpr int kMaxReserveAttempts = 1024;
template <typename Write>
auto write_with_reserve(uint64_t bytes, Write write) {
  auto result = write();
  for (int taken = 0; taken < kMaxReserveAttempts && hit_full_disk(result, bytes) && take_from_reserve(bytes); ++taken)
    result = write();
  return result;
}

// write_plain() is like write_with_reserve() for files that hold neither blocks nor WAL. Only a write that must not
// fail uses the WAL reserve. Other writes to the data directory request space from the agent. `fd` is -1 if the file is
// not open yet.
bool free_space_for_plain_file(int fd, uint64_t bytes, int attempts);
template <typename Write>
auto write_plain(int fd, uint64_t bytes, Write write) {
  auto result = write();
  for (int attempts = 0; hit_full_disk(result, bytes) && free_space_for_plain_file(fd, bytes, attempts); ++attempts)
    result = write();
  return result;
}
// Returns false, with errno ENOSPC, if `fd` is a temporary file that may not grow for a write of `bytes` at `offset`
// (compute/vfs/cache/temporary_files.h). Offset -1 is the file's position.
bool grant_temporary_write(int fd, off_t offset, uint64_t bytes);
inline bool may_write(int fd, off_t offset, uint64_t bytes) {
  return !g_process.is_temporary_fd(fd) || grant_temporary_write(fd, offset, bytes);
}
// Bounds postgres.log, which ordinary SQL can write faster than the agent rotates it. Returns false if the message may
// be written to stderr as it is. Otherwise it has written the part that fits, if any.
bool truncate_log_message(const void* message, size_t size);
// Like write_plain(), for a write at the file's position. After a short write, a process that must not fail continues
// with the remaining bytes instead of repeating the write.
ssize_t write_plain_at_position(int fd, const void* buffer, size_t size);

}  // namespace helium::vfs
