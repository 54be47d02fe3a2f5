// Ensures that PostgreSQL's shared memory is released with its processes, however they exit. Stock PostgreSQL removes
// the segments of a crashed server at its next start, using information in the data directory. That cannot work for a
// compute, whose data directory is new each time, and a machine has only 4,096 System V segments.
// Source: PostgreSQL 14 to 18 sysv_shmem.c, dsm_impl.c.

#include <string.h>

#include "compute/vfs/preload/hook.h"
#include "compute/vfs/preload/postgres/roles/copy_loader.h"
#include "compute/vfs/preload/postgres/tables/forced_row_security.h"
#include "compute/vfs/preload/postgres/roles/former_owners.h"
#include "compute/vfs/preload/postgres/parallel_memory.h"
#include "compute/vfs/preload/postgres/tables/suspensions.h"
#include "compute/vfs/preload/postgres/token_claims.h"
#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"

using namespace helium::vfs;

namespace {

bool g_has_first_segment = false;

// Returns the name of a PostgreSQL segment in the agent's directory (compute/agent/postgres/shared_memory_dir.h), or
// null.
const char* segment_name(const char* name) {
  constexpr char kPrefix[] = "/PostgreSQL.";
  return g_process.segments_fd >= 0 && strncmp(name, kPrefix, sizeof kPrefix - 1) == 0 ? name + 1 : nullptr;
}

// Does what an extension would do when it is preloaded. The library's constructor runs too early for that, because
// PostgreSQL has neither memory contexts nor settings then. It has both when it creates its first segment.
void extend_postmaster() {
  define_token_setting();
  install_row_security_hooks();
  install_suspension_hook();
  watch_for_former_owners();
  limit_parallel_memory();
  if (!g_process.active()) restrict_copy_loader();
}

}  // namespace

// Marks the postmaster's first segment as removed right away, which is safe because it is never looked up by its key.
// Linux keeps a removed segment, and allows attaching it, as long as any process has it attached.
HOOK_AS(int, shmget, (key_t key, size_t size, int flags)) {
  const int id = REAL(shmget)(key, size, flags);
  if (id < 0 || (flags & IPC_EXCL) == 0 || g_has_first_segment || !is_postgres_code(__builtin_return_address(0)))
    return id;
  g_has_first_segment = true;
  if (shmat(id, nullptr, SHM_RDONLY) != reinterpret_cast<void*>(-1)) shmctl(id, IPC_RMID, nullptr);
  extend_postmaster();
  return id;
}

HOOK_AS(int, shm_open, (const char* name, int flags, mode_t mode)) {
  const char* file_name = segment_name(name);
  if (file_name == nullptr) return REAL(shm_open)(name, flags, mode);
  const int fd = REAL(openat)(g_process.segments_fd, file_name, flags | O_NOFOLLOW | O_CLOEXEC, mode);
  if ((flags & O_CREAT) != 0) note_new_segment(fd);
  return fd;
}

HOOK_AS(int, shm_unlink, (const char* name)) {
  const char* file_name = segment_name(name);
  return file_name == nullptr ? REAL(shm_unlink)(name) : REAL(unlinkat)(g_process.segments_fd, file_name, 0);
}
