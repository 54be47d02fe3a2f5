#include "compute/vfs/preload/outbox.h"

#include <fcntl.h>
#include <sys/mman.h>

#include "compute/vfs/shared/futex.h"
#include "compute/vfs/preload/auxiliary.h"
#include "compute/vfs/preload/postgres/backend_tasks.h"
#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"
#include "compute/vfs/preload/postgres/statistics.h"

namespace helium::vfs {
namespace {

bool insert_messages(size_t bytes) {
  if (bytes == 0) return true;
  const int fd = REAL(openat)(g_process.cache_fd, kOutboxFileName, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return false;
  void* const content = REAL(mmap)(nullptr, bytes, PROT_READ, MAP_PRIVATE | MAP_POPULATE, fd, 0);
  REAL(close)(fd);
  if (content == MAP_FAILED) return false;
  ByteReader in({static_cast<const std::byte*>(content), bytes});
  for (ByteView message; !(message = in.blob()).empty();) insert_logical_message({message});
  munmap(content, bytes);
  return true;
}

// Returns whether some process may have logged the truncation of a relation but not yet truncated its files. Such a
// process is recognized by its flag that delays the completion of checkpoints, which nothing else sets.
bool may_be_truncating() {
  constexpr int kDelayComplete = 2;  // DELAY_CHKPT_COMPLETE. PostgreSQL 14 has a separate function for it.
  void* (*delaying)(int* count, int type);
  void (*release)(void*);
  find_symbol(delaying, "GetVirtualXIDsDelayingChkptEnd");
  if (delaying == nullptr) find_symbol(delaying, "GetVirtualXIDsDelayingChkpt");
  find_symbol(release, "pfree");
  int count = 1;
  if (delaying != nullptr && release != nullptr) release(delaying(&count, kDelayComplete));
  return count != 0;
}

uint64_t do_task(const OutboxState& outbox) {
  const OutboxTask task = outbox.task.load();
  if (!may_write_wal() || !insert_messages(outbox.bytes.load())) return 0;
  if (task == OutboxTask::kWriteStatistics) write_statistics();
  const uint64_t lsn = end_of_last_record();
  if (task == OutboxTask::kCopyPosition && may_be_truncating()) return 0;
  flush_wal(lsn);
  return lsn;
}

}  // namespace

void run_outbox_task() {
  static uint32_t started = 0;
  OutboxState& outbox = g_process.arena.header().outbox;
  const uint32_t requested = outbox.requested.load();
  if (requested == outbox.done.load()) return;
  const bool was_aborted_by_error = started == requested;
  started = requested;
  outbox.lsn.store(was_aborted_by_error ? 0 : do_task(outbox));
  outbox.done.store(requested);
  futex_wake(outbox.done, 1);
}

}  // namespace helium::vfs
