#include "compute/vfs/preload/wal.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <string.h>

#include "compute/vfs/preload/read_only.h"
#include "compute/vfs/preload/real.h"
#include "compute/vfs/preload/full_disk.h"
#include "compute/vfs/shared/wal_reserve.h"

namespace helium::vfs {
namespace {

constexpr uint32_t kTickMicros = 50'000;
constexpr uint32_t kWalPageSize = 8192;
constexpr size_t kPageAddressAt = 8;  // Byte offset of xlp_pageaddr in a WAL page header.
constexpr size_t kContinuedAt = 16;   // Byte offset of xlp_rem_len in a WAL page header.
constexpr size_t kShortPageHeader = 24, kLongPageHeader = 40, kRecordHeader = 24;
constexpr uint64_t kWalPerCheckpoint = kWalReserveBytes / 8;
// The agent is woken at every sync, and also after every this many bytes of WAL, because a bulk load writes WAL without
// syncing it.
constexpr uint64_t kWalBytesPerWakeup = 512 * 1024;

uint64_t segment_start(const OpenFile& file) {
  return (uint64_t{file.incarnation} << 32 | file.entry) * g_process.arena.header().wal_segment_bytes;
}

ssize_t write_at(int fd, const iovec* iov, int count, off_t offset) {
  if (count == 1) return REAL(pwrite)(fd, iov[0].iov_base, iov[0].iov_len, offset);
  return REAL(pwritev)(fd, iov, count, offset);
}

// Wakes the agent if it sleeps. If other code has closed the eventfd, the agent still polls at least once a second.
void wake_agent(const ArenaHeader& header) {
  constexpr uint64_t kOnce = 1;
  if (header.wal_seq_waiters.load() != 0 && g_process.file(g_process.wakeup_fd).kind == FdKind::kWakeup)
    REAL(write)(g_process.wakeup_fd, &kOnce, sizeof kOnce);
}

// Records where the last written page is in PostgreSQL's WAL buffers. PostgreSQL writes whole pages, and the last one
// may still receive more data.
void remember_last_page(ArenaHeader& header, const iovec* iov, int count, ssize_t written, uint64_t upto) {
  const bool pages =
      count == 1 && written >= ssize_t{kWalPageSize} && upto % kWalPageSize == 0 && holds_wal_write_lock();
  header.wal_page_address.store(
      pages ? reinterpret_cast<uint64_t>(iov[0].iov_base) + static_cast<uint64_t>(written) - kWalPageSize : 0);
  header.wal_page_lsn.store(upto - kWalPageSize);
}

// Returns the offset, in a page of the WAL buffers, of the first record of which nothing has been copied yet, or
// kWalPageSize if there is none. PostgreSQL zeroes a page before it is used, and no record has an all-zero header.
uint64_t first_uncopied_record(const char* page, size_t page_header) {
  constexpr char kBlank[kRecordHeader] = {};
  const auto aligned_length_at = [&](uint64_t at) {
    uint32_t length;
    memcpy(&length, page + at, sizeof length);
    return (uint64_t{length} + 7) & ~uint64_t{7};
  };
  for (uint64_t at = page_header + aligned_length_at(kContinuedAt); at < kWalPageSize; at += aligned_length_at(at)) {
    const uint64_t left = kWalPageSize - at;
    if (memcmp(page + at, kBlank, left < kRecordHeader ? left : kRecordHeader) == 0) return at;
    if (aligned_length_at(at) < kRecordHeader) break;  // Partly copied, or damaged.
  }
  return kWalPageSize;
}

// Writes the last page again, including whatever PostgreSQL has copied into it meanwhile. Returns false if the page is
// no longer available or cannot be written. The caller must hold WALWriteLock. Then no other process writes the page,
// and its buffer still holds it, because PostgreSQL does not count it as written yet.
//
// The published insert position, up to which the sync guarantees durability, stays that of the first write. The
// exception is a record of which nothing has been copied. Such a record lies after the flush target, and its inserter
// may be waiting for WALWriteLock (AdvanceXLInsertBuffer). So the position is lowered to its start.
bool write_last_page_again(int fd) {
  ArenaHeader& header = g_process.arena.header();
  const uint64_t address = header.wal_page_address.load(), lsn = header.wal_page_lsn.load();
  const uint64_t start = segment_start(g_process.file(fd));
  if (address == 0 || lsn < start || lsn - start >= header.wal_segment_bytes) return false;
  char page[kWalPageSize];
  memcpy(page, reinterpret_cast<const char*>(address), sizeof page);
  uint64_t page_lsn;
  memcpy(&page_lsn, page + kPageAddressAt, sizeof page_lsn);
  if (page_lsn != lsn) return false;
  const auto write = [&] { return REAL(pwrite)(fd, page, sizeof page, static_cast<off_t>(lsn - start)); };
  if (write_with_reserve(sizeof page, write) != ssize_t{sizeof page}) return false;
  const uint64_t blank = first_uncopied_record(page, lsn == start ? kLongPageHeader : kShortPageHeader);
  if (blank < kWalPageSize && lsn + blank < header.wal_insert_upto.load()) header.wal_insert_upto.store(lsn + blank);
  header.wal_seq.fetch_add(1);
  wake_agent(header);
  return true;
}

// Busy-waits until the agent reports the outcome of WAL write `seq`, for at most the time that the agent allows
// (compute/agent/pages/spin_policy.h). Only the holder of WALWriteLock spins, and other committing processes wait for
// that lock. A spin is also counted as timed out if the response came while this process was descheduled past the
// limit, because a sleeping process would have been woken at once.
void spin_until_flushed(ArenaHeader& header, uint64_t seq) {
  const uint32_t micros = header.spin_micros.load(std::memory_order_relaxed);
  if (micros == 0 || !holds_wal_write_lock() || process_kind() == ProcessKind::kWalWriter) return;
  header.wal_spins.fetch_add(1, std::memory_order_relaxed);
  for (const uint64_t until = now_micros() + micros; now_micros() < until; sched_yield()) {
    if (header.flushed_seq.load() >= seq || header.incomplete_seq.load() >= seq) return;
  }
  header.wal_spin_timeouts.fetch_add(1, std::memory_order_relaxed);
}

}  // namespace

ssize_t write_wal(int fd, const iovec* iov, int count, off_t offset) {
  const bool advances_position = offset < 0;
  if (advances_position) offset = REAL(lseek)(fd, 0, SEEK_CUR);
  // Every record that this write must flush was complete before the write, so it lies below the current insert
  // position.
  if (g_process.is_wal_fd(fd)) g_process.arena.header().wal_insert_upto.store(insert_position());
  uint64_t bytes = 0;
  for (int i = 0; i < count; ++i) bytes += iov[i].iov_len;
  const ssize_t written = write_with_reserve(bytes, [&] { return write_at(fd, iov, count, offset); });
  if (written <= 0) return written;
  if (advances_position) REAL(lseek)(fd, offset + written, SEEK_SET);

  // The write only initializes a new segment under its temporary name, so it is not reported to the agent.
  if (!g_process.is_wal_fd(fd)) return written;
  ArenaHeader& header = g_process.arena.header();
  const uint64_t upto = segment_start(g_process.file(fd)) + static_cast<uint64_t>(offset + written);
  uint64_t current = header.wal_written_upto.load(std::memory_order_relaxed);
  while (current < upto && !header.wal_written_upto.compare_exchange_weak(current, upto)) {
  }
  remember_last_page(header, iov, count, written, upto);
  header.wal_seq.fetch_add(1);
  const auto crosses = [&](uint64_t step) { return upto / step != (upto - static_cast<uint64_t>(written)) / step; };
  if (crosses(kWalBytesPerWakeup)) wake_agent(header);
  // Only a checkpoint removes WAL. On a full disk, request one without waiting for max_wal_size, which may be far
  // larger than the reserve.
  if (crosses(kWalPerCheckpoint) && header.disk_full.load(std::memory_order_relaxed) != 0) request_checkpoint();
  return written;
}

int sync_wal(int fd) {
  if (is_read_only()) return sync_received_wal();
  ArenaHeader& header = g_process.arena.header();
  // No WAL has been written to this segment yet, so there is nothing to wait for.
  if (segment_start(g_process.file(fd)) >= header.wal_written_upto.load()) return 0;
  uint64_t target_seq = header.wal_seq.load();
  header.wal_syncs.fetch_add(1, std::memory_order_relaxed);
  if (header.flushed_seq.load() >= target_seq) return 0;
  uint64_t current = header.requested_flush_seq.load(std::memory_order_relaxed);
  while (current < target_seq && !header.requested_flush_seq.compare_exchange_weak(current, target_seq)) {
  }
  wake_agent(header);
  spin_until_flushed(header, target_seq);
  header.flushed_waiters.fetch_add(1);
  bool failed = false;
  for (int round = 0;;) {
    const uint64_t flushed = header.flushed_seq.load();
    if (flushed >= target_seq) break;
    if (header.incomplete_seq.load() >= target_seq) {
      // A process that does not hold WALWriteLock is syncing a rename (durable_rename) or changing wal_sync_method. No
      // commit depends on such a sync, so it need not wait for the incomplete record.
      if (!holds_wal_write_lock()) break;
      if (round != 0) pause_briefly(round);
      ++round;
      if ((failed = !write_last_page_again(fd))) break;
      target_seq = header.wal_seq.load();
      continue;
    }
    futex_wait(low_half(header.flushed_seq), static_cast<uint32_t>(flushed), kTickMicros);
    check_alive();
  }
  header.flushed_waiters.fetch_sub(1);
  if (!failed) return 0;
  errno = EIO;  // This causes a PANIC, which is better than acknowledging a commit that is not stored.
  return -1;
}

}  // namespace helium::vfs
