#include "compute/vfs/preload/full_disk.h"

#include <dlfcn.h>
#include <limits.h>
#include <sys/uio.h>

#include <algorithm>
#include <string_view>

#include "common/base/log_file.h"
#include "compute/vfs/preload/postgres/backend_tasks.h"
#include "compute/vfs/preload/fd_location.h"
#include "compute/vfs/preload/process.h"
#include "compute/vfs/preload/real.h"
#include "compute/vfs/shared/wal_reserve.h"

namespace helium::vfs {
namespace {

bool in_critical_section() {
  static const auto* const count = static_cast<const volatile uint32_t*>(dlsym(RTLD_DEFAULT, "CritSectionCount"));
  return count != nullptr && *count != 0;
}

bool is_checkpointer() { return process_kind() == ProcessKind::kCheckpointer; }

// Repeats the request while the agent responds with EAGAIN, which means that written blocks are waiting for storage.
// The agent can evict them only after a PostgreSQL process has sampled the running transactions (write_clock.h). During
// a shutdown only the checkpointer is left to do that, so it does it while it waits here.
int request_with_retry(MailKind kind, uint32_t argument) {
  constexpr uint32_t kPauseMicros = 20'000;
  constexpr int kPausesBeforeCancel = 10;
  for (int pauses = 0;; ++pauses) {
    if (const int error = send_request(kind, {}, argument, Cancel::kNever); error != EAGAIN) return error;
    if (pauses >= kPausesBeforeCancel && is_cancel_pending()) return ECANCELED;
    take_sample_if_requested();
    g_process.arena.block_slots().wait_for_free_slot(kPauseMicros);
  }
}

uint32_t blocks_for(uint64_t bytes) { return static_cast<uint32_t>(bytes / kBlockSize + 1); }

}  // namespace

bool must_not_fail() { return g_process.active() && (in_critical_section() || is_checkpointer()); }

bool take_from_reserve(uint64_t bytes) {
  const auto take = [bytes] {
    const SignalBlocker blocker;  // A signal handler that also needs space would deadlock on the reserve's lock.
    const bool taken = release_wal_reserve(g_process.cache_fd, bytes);
    // Set disk_full only after taking from the WAL reserve. In the opposite order, the agent could find the reserve
    // still complete and clear the flag (DiskSpaceManager::clear_disk_full_if_possible()).
    g_process.arena.header().disk_full.store(1);
    return taken;
  };
  if (take()) return true;
  const int saved_errno = errno;
  // The reserve ran out before the agent's periodic refill. This request makes the agent refill it now if it can.
  send_request(MailKind::kDiskSpace, {}, blocks_for(bytes), Cancel::kNever);
  errno = saved_errno;
  return take();
}

SlotPriority slot_priority_of_write(const EntryKey& file, bool is_unevictable) {
  // Replay must not wait for a slot, because the blocks that it has written become evictable only when it advances.
  if (file.kind == EntryKind::kSlruFile || in_critical_section() || process_kind() == ProcessKind::kStartup)
    return SlotPriority::kUrgent;
  return is_unevictable ? SlotPriority::kUnevictable : SlotPriority::kEvictable;
}

int wait_for_slot(SlotPriority& need) {
  const int error = request_with_retry(MailKind::kSlot, static_cast<uint32_t>(need));
  if (error != ECANCELED && !(error == ENOSPC && need == SlotPriority::kEvictable && is_checkpointer())) return error;
  need = SlotPriority::kUrgent;
  return 0;
}

bool hit_full_disk(long result, uint64_t bytes) {
  return result < 0 ? is_disk_full(errno) : static_cast<uint64_t>(result) < bytes;
}

bool free_space_for_plain_file(int fd, uint64_t bytes, int attempts) {
  if (must_not_fail()) return attempts < kMaxReserveAttempts && take_from_reserve(bytes);
  // A postmaster that waited for the agent could not be stopped.
  if (!g_process.active() || fd < 0 || attempts == kMaxSpaceRequests || is_postmaster()) return false;
  const int saved_errno = errno;
  const bool has_space = name_of_fd(fd).location == FdLocation::kDataDirectory &&
                         request_with_retry(MailKind::kDiskSpace, blocks_for(bytes)) == 0;
  errno = saved_errno;
  return has_space;
}

bool grant_temporary_write(int fd, off_t offset, uint64_t bytes) {
  const auto amount = static_cast<int64_t>(bytes);
  if (g_process.arena.header().temporary_credit.fetch_sub(amount) >= amount || must_not_fail() || is_postmaster())
    return true;
  const int saved_errno = errno;
  struct stat file;
  const bool grows = offset < 0 || REAL(fstat)(fd, &file) != 0 || offset + amount > file.st_size;
  // Only ENOSPC refuses the write. If a query cancel ends the wait, the write is allowed, so that PostgreSQL reports
  // the cancel instead of a write error.
  const bool is_refused = grows && request_with_retry(MailKind::kTemporary, blocks_for(bytes)) == ENOSPC;
  errno = is_refused ? ENOSPC : saved_errno;
  return !is_refused;
}

bool truncate_log_message(const void* message, size_t size) {
  constexpr uint64_t kMessageBytesMax = 1 << 20, kLogBytesMax = 3 * kLogFileBytes;
  constexpr std::string_view kTooLong = " [cut: the message is too long]\n";
  constexpr std::string_view kTooFast = " [cut: the log is full, and messages are dropped until it is rotated]\n";
  struct stat log;
  if (!g_process.active() || REAL(fstat)(STDERR_FILENO, &log) != 0 || !S_ISREG(log.st_mode)) return false;
  const uint64_t bytes_left = kLogBytesMax - std::min<uint64_t>(log.st_size, kLogBytesMax);
  if (size < bytes_left && size <= kMessageBytesMax) return false;
  // Limit only postgres.log. A program that PostgreSQL runs may have another file as its stderr.
  char path[PATH_MAX];
  const ssize_t length = REAL(readlink)("/proc/self/fd/2", path, sizeof path);
  if (length < 0 || !std::string_view(path, length).ends_with("/postgres.log")) return false;
  if (bytes_left == 0) return true;
  const size_t bytes_to_write = std::min(bytes_left, kMessageBytesMax);
  const std::string_view note = bytes_to_write + kTooLong.size() < bytes_left ? kTooLong : kTooFast;
  const iovec parts[] = {{const_cast<void*>(message), bytes_to_write}, {const_cast<char*>(note.data()), note.size()}};
  REAL(writev)(STDERR_FILENO, parts, 2);
  return true;
}

ssize_t write_plain_at_position(int fd, const void* buffer, size_t size) {
  const char* from = static_cast<const char*>(buffer);
  size_t done = 0;
  for (;;) {
    const ssize_t written = write_plain(fd, 0, [&] { return REAL(write)(fd, from + done, size - done); });
    if (written <= 0) return done > 0 ? static_cast<ssize_t>(done) : written;
    done += static_cast<size_t>(written);
    if (done == size || !must_not_fail()) return static_cast<ssize_t>(done);
  }
}

}  // namespace helium::vfs
