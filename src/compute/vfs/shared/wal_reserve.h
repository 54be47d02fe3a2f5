// The WAL reserve is disk space that is set aside so that writing WAL does not fail on a full disk, which would be a
// PANIC in PostgreSQL. It is a fully allocated file "wal_reserve" in the cache directory. A write that finds no free
// space releases only as much as it needs, so that other writers (temporary files, logs, other programs) cannot take
// the space. The agent refills the reserve as space becomes free.
//
// Unit: Bytes.
// Errors: The functions set errno.
// Threads: Any thread of any process may call them, because they lock the file (flock). They only make system calls, so
// they are usable inside PostgreSQL.

#pragma once

#include <sys/types.h>

#include <cstdint>

namespace helium::vfs {

// Two WAL segments. They cover what PostgreSQL has in its WAL buffers when the disk becomes full, and the WAL needed to
// delete, vacuum and checkpoint until there is free space again.
inline constexpr uint64_t kWalReserveBytes = uint64_t{32} << 20;

// Returns whether the errno means a full disk or an exhausted quota.
bool is_disk_full(int error);

// Releases enough space for a write of `bytes`. Returns false if the reserve is empty. Preserves errno.
bool release_wal_reserve(int cache_dir_fd, uint64_t bytes);

// Grows the reserve towards `target_bytes` bytes as far as free space allows, and creates the file if necessary.
// Returns the new size. For an error other than a full disk, returns -1 and sets errno.
int64_t restore_wal_reserve(int cache_dir_fd, uint64_t target_bytes);

// Returns the size of the reserve, or 0 if it does not exist.
uint64_t wal_reserve_size(int cache_dir_fd);

}  // namespace helium::vfs
