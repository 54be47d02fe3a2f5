// The functions of blocks.h that modify files.

#include <errno.h>
#include <string.h>

#include "compute/vfs/preload/blocks.h"
#include "compute/vfs/preload/hook.h"
#include "compute/vfs/preload/io_vector.h"
#include "compute/vfs/preload/real.h"
#include "compute/vfs/preload/full_disk.h"

namespace helium::vfs {
namespace {

constexpr off_t kFileBytesMax = off_t{kSegmentBlocks} * kBlockSize;
constexpr std::byte kZeros[kBlockSize] = {};
constexpr int kRetry = -1, kNoSlot = -2;  // Results that are distinct from all errno values.

struct BlockWrite {
  EntryRef file;
  uint32_t blkno;
  const std::byte* page;
  uint32_t size;  // Minimum size of the file after the write.
};

// Records the current epoch (write_clock.h) as the time of the block's last write. The caller must be in the middle of
// that write. The memory fence ensures that the writing transaction is visible to the process that samples the running
// transactions for any later epoch.
void stamp_with_epoch(BlockCell& cell) {
  const std::atomic<uint32_t>& epoch = g_process.arena.header().epoch;
  std::atomic_thread_fence(std::memory_order_seq_cst);
  for (uint32_t now = epoch.load();; now = epoch.load()) {
    cell.stamp.store(now);
    // Repeat if the epoch has advanced, because the store may then have overwritten another writer's later epoch.
    if (epoch.load() == now) return;
  }
}

int write_slot(const BlockWrite& write, const BlockSnapshot& snapshot, WriteStep step, SlotPriority need) {
  const BlockSlots slots = g_process.arena.block_slots();
  const bool is_new = step.plan == WritePlan::kNewSlot;
  const SignalBlocker blocker;
  const std::optional<uint32_t> slot =
      is_new ? slots.allocate(need, {write.file.index, write.blkno}, kCold) : snapshot.slot;
  if (!slot) return kNoSlot;
  if (!snapshot.compare_and_swap(step.next)) {
    if (is_new) slots.release(*slot);
    return kRetry;
  }
  const ssize_t written = REAL(pwrite)(blocks_file_fd(), write.page, kBlockSize, off_t{*slot} * kBlockSize);
  const int error = written == ssize_t{kBlockSize} ? 0 : written < 0 ? errno : EIO;
  if (error != 0 && is_new) {
    snapshot.cell->word.store(abort_write(snapshot.word).raw);
    slots.release(*slot);
    return error;
  }
  snapshot.cell->slot.store(*slot);
  slots.heat(*slot).fetch_and(static_cast<uint8_t>(~kTriedMark), std::memory_order_relaxed);
  stamp_with_epoch(*snapshot.cell);
  g_process.arena.raise_size(write.file, write.size);
  uint64_t raw = snapshot.cell->word.load();
  while (!snapshot.cell->word.compare_exchange_weak(raw, end_write({raw}).raw)) {
  }
  return error;
}

// Writes one block to the cache. Returns 0 or an errno.
int write_block(const BlockWrite& write, bool is_full_page = true) {
  const Arena& arena = g_process.arena;
  Entry& entry = arena.entry(write.file.index);
  const EntryKey key = entry.key.load();
  // An unlogged relation gets its slots when it is extended, even for zeros. If the write failed later, the dirty
  // buffer could never be flushed and would block other sessions.
  const pg::PageClass page = is_full_page && !arena.is_unlogged(key)
                                 ? pg::page_class({write.page, kBlockSize}, first_blkno(key) + write.blkno)
                                 : pg::PageClass::kMayDifferFromWal;
  // Only index builds and growing unlogged relations can produce an unlimited number of unevictable blocks. So only
  // their writes request a slot with the lowest priority.
  const bool may_accumulate = page == pg::PageClass::kNeverLogged || write.size > arena.size(write.file);
  SlotPriority need = slot_priority_of_write(
      key, key.sub == 0 && may_accumulate && is_unreplayable_write(page, origin_of(write.blkno, entry.limit.load())));
  for (int pauses = 0; arena.is_alive(write.file);) {
    const BlockSnapshot snapshot = arena.touch_state(entry, write.blkno);
    // The memory for a removed file's block states is reused for other files. So `snapshot` is known to describe this
    // file's block only if the file still exists now, after the snapshot was taken.
    if (!arena.is_alive(write.file)) break;
    if (snapshot.cell == nullptr) return ENOSPC;
    const WriteStep step = begin_write(snapshot.word, snapshot.side, page);
    if (step.plan == WritePlan::kWait) {
      pause_briefly(pauses++);
    } else if (step.plan == WritePlan::kZeros) {
      if (!snapshot.compare_and_swap(step.next)) continue;
      arena.raise_size(write.file, write.size);
      return 0;
    } else if (const int outcome = write_slot(write, snapshot, step, need); outcome == kNoSlot) {
      if (const int error = wait_for_slot(need)) return error;
    } else if (outcome != kRetry) {
      return outcome;
    }
  }
  return 0;  // The file was removed, so the write is dropped.
}

// Writes `bytes` bytes of `from`, starting after the first `done`, within one block. PostgreSQL writes whole blocks.
// For a partial write, the block is read first.
int write_within_block(int fd, const IoVector& from, size_t done, uint32_t offset, uint32_t bytes) {
  std::byte page[kBlockSize];
  BlockWrite write{g_process.file(fd).ref(), offset / kBlockSize, page, offset + bytes};
  if (bytes < kBlockSize) {
    memset(page, 0, sizeof page);
    const iovec full_page{page, sizeof page};
    if (read_blocks(fd, &full_page, 1, off_t{write.blkno} * kBlockSize) < 0)
      return g_process.arena.is_alive(write.file) ? errno : 0;
  }
  void* to = page + offset % kBlockSize;
  from.visit(done, bytes, [&](const std::byte* at, size_t size) {
    if (size == kBlockSize)
      write.page = at;
    else
      to = mempcpy(to, at, size);
  });
  return write_block(write, bytes == kBlockSize);
}

int write_zeros(int fd, off_t from, off_t to) {
  while (from < to) {
    const iovec zeros{const_cast<std::byte*>(kZeros),
                      static_cast<size_t>(std::min(to - from, kBlockSize - from % kBlockSize))};
    if (write_blocks(fd, &zeros, 1, from) < 0) return errno;
    from += static_cast<off_t>(zeros.iov_len);
  }
  return 0;
}

}  // namespace

ssize_t write_blocks(int fd, const iovec* iov, int count, off_t offset) {
  if (!g_process.file(fd).is_writable) return fail_with_errno(EBADF);
  if (offset < 0 || count < 0) return fail_with_errno(EINVAL);
  const IoVector from(iov, count);
  if (offset > kFileBytesMax || from.size() > static_cast<size_t>(kFileBytesMax - offset))
    return fail_with_errno(EFBIG);
  size_t done = 0;
  while (done < from.size()) {
    const auto at = static_cast<uint32_t>(static_cast<size_t>(offset) + done);
    const auto bytes = static_cast<uint32_t>(std::min<size_t>(from.size() - done, kBlockSize - at % kBlockSize));
    if (const int error = write_within_block(fd, from, done, at, bytes))
      return done == 0 ? fail_with_errno(error) : static_cast<ssize_t>(done);
    done += bytes;
  }
  return static_cast<ssize_t>(done);
}

void discard_from(Entry& entry, uint32_t from) {
  const Arena& arena = g_process.arena;
  if (entry.limit.load() > from) entry.limit.store(from);
  int pauses = 0;
  for (uint32_t blkno = from; blkno < kSegmentBlocks;) {
    const BlockSnapshot snapshot = arena.read_state(entry, blkno);
    if (snapshot.cell == nullptr) {
      if (!arena.reset_folded_chunk(entry, blkno / kChunkBlocks)) continue;
      if (entry.directory.load() == 0) return;
      blkno = (blkno / kChunkBlocks + 1) * kChunkBlocks;
    } else if (const std::optional<BlockWord> next = discard(snapshot.word); !next) {
      pause_briefly(pauses++);
    } else if (snapshot.compare_and_swap(*next)) {
      if (snapshot.word.state() == BlockState::kPresent) arena.block_slots().release(snapshot.slot);
      ++blkno;
    }
  }
}

int truncate_blocks(int fd, off_t length) {
  const Arena& arena = g_process.arena;
  const EntryRef file = g_process.file(fd).ref();
  if (length < 0 || !g_process.file(fd).is_writable) return fail_with_errno(EINVAL);
  if (length > kFileBytesMax) return fail_with_errno(EFBIG);
  const auto blocks = static_cast<uint32_t>((length + kBlockSize - 1) / kBlockSize);
  if (const int error = write_zeros(fd, length, std::min(blocks * kBlockSize, arena.size(file))))
    return fail_with_errno(error);
  Entry& entry = arena.entry(file.index);
  const ResizeLock lock(entry);
  if (!arena.is_alive(file)) return 0;
  if (blocks % kChunkBlocks != 0 && arena.touch_cell(entry, blocks) == nullptr) return fail_with_errno(ENOSPC);
  const ResizeGuard change(entry);
  if (length < arena.size(file)) discard_from(entry, blocks);
  arena.set_size(file, static_cast<uint32_t>(length));
  return 0;
}

int allocate_blocks(int fd, off_t offset, off_t length) {
  const Arena& arena = g_process.arena;
  const EntryRef file = g_process.file(fd).ref();
  if (!g_process.file(fd).is_writable) return EBADF;
  if (offset < 0 || length <= 0) return EINVAL;
  if (length > kFileBytesMax - offset) return EFBIG;
  if (arena.is_unlogged(arena.entry(file.index).key.load())) return write_zeros(fd, arena.size(file), offset + length);
  arena.raise_size(file, static_cast<uint32_t>(offset + length));  // Blocks after the old end read as zeros.
  return 0;
}

}  // namespace helium::vfs
