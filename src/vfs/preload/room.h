// What PostgreSQL's processes do when the compute's disk is full (vfs/disk_room.h says who may grow).
// Errors: errno. Threads: any.

#pragma once

#include <errno.h>
#include <sys/types.h>

#include "vfs/preload/process.h"

namespace helium::vfs {

// Whether a failed write here is worse than an error: a critical section makes a PANIC of it, and without checkpoints no
// WAL is ever removed.
bool must_not_fail();

// Gives up room for a write of `bytes` from the reserve for WAL, and keeps others from growing. errno stays.
bool take_from_reserve(uint64_t bytes);

// For the block of a write; `stays`: it will not leave the cache again.
Need need_of_write(const EntryKey& file, bool stays);
// Returns when a slot was free, which another process may have taken by now: 0 or ENOSPC. The need becomes urgent for the
// checkpointer on a full disk, and in a query that is canceled: PostgreSQL then says so itself. Nothing may be held.
int wait_for_slot(Need& need);

inline constexpr int kAsksOnFullDisk = 3;  // of one write: others may be quicker

// It failed, and errno says so; or only a part of the `bytes` that it was to write found room.
bool met_full_disk(long result, uint64_t bytes);

// Does `write` again, all of it, with room from the reserve, for as long as it meets a full disk; but what more than a whole reserve
// does not help lacks something else, such as inodes.
inline constexpr int kTakesMax = 1024;
template <typename Write>
auto write_with_reserve(uint64_t bytes, Write write) {
  auto result = write();
  for (int taken = 0; taken < kTakesMax && met_full_disk(result, bytes) && take_from_reserve(bytes); ++taken) result = write();
  return result;
}

// The same for files that are neither blocks nor WAL: those who must not fail take from the reserve, others ask for room in the data
// directory. `fd` -1: none yet.
bool make_plain_room(int fd, uint64_t bytes, int asked);
template <typename Write>
auto write_plain(int fd, uint64_t bytes, Write write) {
  auto result = write();
  for (int asked = 0; met_full_disk(result, bytes) && make_plain_room(fd, bytes, asked); ++asked) result = write();
  return result;
}
// Returns false, with errno ENOSPC, if `fd` is a temporary file that may not grow for a write of `bytes` at `offset`
// (vfs/temporary_files.h). Offset -1 is the file's position.
bool grant_temporary_write(int fd, off_t offset, uint64_t bytes);
inline bool may_write(int fd, off_t offset, uint64_t bytes) {
  return !g_process.has_temporary(fd) || grant_temporary_write(fd, offset, bytes);
}
// Bounds postgres.log, which ordinary SQL can write faster than the agent rotates it. Returns false if the message may
// be written to stderr as it is. Otherwise it has written the part that fits, if any.
bool cut_log_message(const void* message, size_t size);
// And at the file's position, where a part that found room stays written: the rest follows it.
ssize_t write_plain_on(int fd, const void* buffer, size_t size);

}  // namespace helium::vfs
