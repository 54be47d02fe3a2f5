#include "compute/vfs/preload/blocks.h"

#include <errno.h>
#include <string.h>

#include "compute/vfs/preload/postgres/base_backup.h"
#include "compute/vfs/preload/postgres/cancellation.h"
#include "compute/vfs/preload/hook.h"
#include "compute/vfs/preload/io_vector.h"
#include "compute/vfs/preload/real.h"
#include "compute/vfs/preload/index_prefetch.h"

namespace helium::vfs {
namespace {

constexpr uint32_t kRunBlocks = 32;  // Maximum number of blocks per system call.
constexpr uint32_t kAdviceBlocks = 256;
constexpr uint32_t kRemovalPollMicros = 20'000;
constexpr uint64_t kRemovalTimeoutMicros = 60'000'000;

// The part of a read call that is still to be done.
struct RemainingRead {
  const IoVector& into;
  size_t done;
  uint32_t offset;  // Byte offset in the file.
  uint32_t bytes;

  uint32_t blkno() const { return offset / kBlockSize; }
  uint32_t blocks() const { return (offset % kBlockSize + bytes + kBlockSize - 1) / kBlockSize; }
  uint32_t bytes_in(uint32_t blocks) const { return std::min(bytes, blocks * kBlockSize - offset % kBlockSize); }
};

// Updates the blocks' read counts and this process's hit and miss counters, and notifies the agent when the middle of a
// readahead window is read.
void record_reads(EntryRef file, BlockRange blocks, uint32_t first_slot) {
  const BlockSlots slots = g_process.arena.block_slots();
  ProcessSlot& own_slot = g_process.arena.slot(g_process.slot);
  for (uint32_t i = 0; i < blocks.count; ++i) {
    const uint8_t marks = slots.note_read(first_slot + i);
    std::atomic<uint64_t>& counter = (marks & kFetchedMark) != 0 ? own_slot.misses : own_slot.hits;
    counter.store(counter.load(std::memory_order_relaxed) + 1, std::memory_order_relaxed);
    if (marks & kReadaheadMark) send_prefetch_hint(file.index, {blocks.first + i, 0});
  }
}

// Reads `first` and the following blocks that are in consecutive slots. Returns 0 if one of them was evicted or
// discarded meanwhile.
ssize_t read_run(EntryRef file, const BlockSnapshot& first, const RemainingRead& remaining) {
  const Entry& entry = g_process.arena.entry(file.index);
  struct {
    const BlockCell* cell;
    uint64_t word;
  } run[kRunBlocks];
  run[0] = {first.cell, first.word.raw};
  uint32_t blocks = 1;
  for (; blocks < kRunBlocks && remaining.bytes_in(blocks) < remaining.bytes; ++blocks) {
    const BlockSnapshot next = g_process.arena.read_state(entry, remaining.blkno() + blocks);
    if (next.plan() != ReadPlan::kRead || next.slot != first.slot + blocks) break;
    run[blocks] = {next.cell, next.word.raw};
  }
  // Prefetch the slot's read count into the CPU cache, because record_reads() updates it after the system call.
  __builtin_prefetch(&g_process.arena.block_slots().heat(first.slot));
  iovec pieces[kRunBlocks];
  int count = 0;
  remaining.into.visit(remaining.done, remaining.bytes_in(blocks), [&](std::byte* at, size_t size) {
    if (count < int{kRunBlocks}) pieces[count++] = {at, size};
  });
  const off_t at = off_t{first.slot} * kBlockSize + remaining.offset % kBlockSize;
  const ssize_t bytes_read = count == 1 ? REAL(pread)(blocks_file_fd(), pieces[0].iov_base, pieces[0].iov_len, at)
                                        : REAL(preadv)(blocks_file_fd(), pieces, count, at);
  std::atomic_thread_fence(std::memory_order_acquire);
  for (uint32_t i = 0; i < blocks; ++i)
    if (!still_valid({run[i].word}, {run[i].cell->word.load(std::memory_order_relaxed)})) return 0;
  if (count == 1 && blocks == 1 && bytes_read == ssize_t{kBlockSize})
    prefetch_for_index_scan(
        file, remaining.blkno(), static_cast<const std::byte*>(pieces[0].iov_base),
        g_process.arena.block_slots().heat(first.slot).load(std::memory_order_relaxed) & kFetchedMark);
  record_reads(file, {remaining.blkno(), blocks}, first.slot);
  return bytes_read == 0 ? fail_with_errno(EIO) : bytes_read;
}

// Storage learns of a drop or truncation from WAL, before PostgreSQL changes the file. A base backup that finds a block
// missing in between waits for that change. If none comes, storage has lost the block, and the backup must fail.
// Returns 0 if the caller should check the block again, or -1 with errno.
ssize_t wait_for_removal(EntryRef file, uint32_t blkno) {
  const uint64_t deadline = now_micros() + kRemovalTimeoutMicros;
  const Entry& entry = g_process.arena.entry(file.index);
  while (g_process.arena.is_alive(file) && g_process.arena.read_state(entry, blkno).plan() == ReadPlan::kFetch) {
    if (now_micros() >= deadline) return fail_with_errno(EIO);
    if (is_cancel_pending()) {
      report_failure_as_interrupt();
      return fail_with_errno(ECANCELED);
    }
    usleep(kRemovalPollMicros);
    check_alive();
  }
  return 0;
}

// Reads the first block and any that can be read along with it, because a small cache may never hold all blocks of a
// call at once. Returns 0 if the caller should retry.
ssize_t read_some(EntryRef file, const RemainingRead& remaining, int& pauses, const void* caller) {
  const Entry& entry = g_process.arena.entry(file.index);
  const BlockSnapshot first = g_process.arena.read_state(entry, remaining.blkno());
  switch (first.plan()) {
    case ReadPlan::kRead: return read_run(file, first, remaining);
    case ReadPlan::kZeros:
      remaining.into.visit(remaining.done, remaining.bytes_in(1),
                           [](std::byte* at, size_t size) { memset(at, 0, size); });
      return remaining.bytes_in(1);
    case ReadPlan::kFetch: {
      const BlockRange range{remaining.blkno(), std::min(remaining.blocks(), BlockRange::kPackedCountMax)};
      const MailKind kind = is_backup_read() ? MailKind::kFetchForBackup : MailKind::kFetch;
      const int error = send_request(kind, file, range.packed(), Cancel::kAllowed, caller);
      if (error == ENOENT) return wait_for_removal(file, range.first);
      return error == 0 || error == EAGAIN ? 0 : fail_with_errno(error);
    }
    case ReadPlan::kWait: pause_briefly(pauses++); break;
  }
  return 0;
}

}  // namespace

ssize_t read_blocks(int fd, const iovec* iov, int count, off_t offset, const void* caller) {
  if (offset < 0 || count < 0) return fail_with_errno(EINVAL);
  const EntryRef file = g_process.file(fd).ref();
  const Entry& entry = g_process.arena.entry(file.index);
  const IoVector into(iov, count);
  size_t done = 0;
  for (int pauses = 0; done < into.size();) {
    const uint32_t resize_seq = entry.resize_seq.load(std::memory_order_acquire);
    if (resize_seq % 2 != 0) {
      pause_briefly(pauses++);
      continue;
    }
    // Check for a removal only after loading `resize_seq`. A concurrent removal is then detected either here or by a
    // later change of `resize_seq`.
    if (!g_process.arena.is_alive(file)) {
      if (is_backup_read()) break;  // The backup pads the file with zeros, and replay of its WAL removes the file.
      return fail_with_errno(EIO);
    }
    const uint64_t size = g_process.arena.size(file), at = static_cast<uint64_t>(offset) + done;
    const auto left = static_cast<uint32_t>(at < size ? std::min(size - at, into.size() - done) : 0);
    const ssize_t bytes_read =
        left == 0 ? 0 : read_some(file, {into, done, static_cast<uint32_t>(at), left}, pauses, caller);
    if (entry.resize_seq.load() != resize_seq) continue;
    if (bytes_read < 0) return -1;
    if (left == 0) break;
    done += static_cast<size_t>(bytes_read);
  }
  advance_end_of_backup();
  return static_cast<ssize_t>(done);
}

void advise_blocks(int fd, off_t offset, off_t length) {
  const EntryRef file = g_process.file(fd).ref();
  const off_t size = g_process.arena.size(file);
  if (offset < 0 || offset >= size) return;
  const off_t end = std::min(size, offset + std::clamp<off_t>(length, 1, kAdviceBlocks * kBlockSize));
  BlockRange absent, slots;
  const auto advise_kernel = [&slots] {
    if (slots.count == 0) return;
    REAL(posix_fadvise)(blocks_file_fd(), off_t{slots.first} * kBlockSize, off_t{slots.count} * kBlockSize,
                        POSIX_FADV_WILLNEED);
  };
  for (auto blkno = static_cast<uint32_t>(offset / kBlockSize); off_t{blkno} * kBlockSize < end; ++blkno) {
    const BlockSnapshot snapshot = g_process.arena.read_state(g_process.arena.entry(file.index), blkno);
    if (snapshot.plan() == ReadPlan::kFetch) {
      if (absent.count == 0) absent.first = blkno;
      absent.count = blkno + 1 - absent.first;
    } else if (snapshot.plan() == ReadPlan::kRead) {
      if (snapshot.slot != slots.end()) {
        advise_kernel();
        slots = {snapshot.slot, 0};
      }
      ++slots.count;
    }
  }
  advise_kernel();
  if (absent.count != 0) send_prefetch_hint(file.index, absent);
}

void fill_stat_size(EntryRef file, struct stat& result) {
  result.st_size = g_process.arena.size(file);
  result.st_blocks = (result.st_size + 511) / 512;
}

}  // namespace helium::vfs
