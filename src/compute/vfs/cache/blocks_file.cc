#include "compute/vfs/cache/blocks_file.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <vector>

#include "compute/vfs/shared/arena.h"

namespace helium::vfs {
namespace {

off_t slot_bytes(uint32_t slots) { return off_t{slots} * kBlockSize; }

bool punch_hole(int fd, uint32_t first, uint32_t count) {
  return fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, slot_bytes(first), slot_bytes(count)) == 0;
}

Status check_full_transfer(ssize_t transferred, const char* action) {
  if (transferred == ssize_t{kBlockSize}) return {};
  return fail_errno(action, transferred < 0 ? errno : EIO);
}

}  // namespace

Status BlocksFile::adopt(int cache_dir_fd, uint32_t end, Holes holes) {
  if (end > slots_.capacity())
    return fail(ErrorCode::kNoSpace, "the cache's shared memory is too small for the saved cache");
  fd_ = Fd(openat(cache_dir_fd, kBlocksFileName, O_RDWR | O_CLOEXEC));
  if (!fd_) return fail_errno("open the saved cache's blocks file", errno);
  holes_ = std::move(holes);
  slots_.head().end.store(size_ = end_ = end);
  for (const auto& [first, count] : holes_) size_ -= count;
  return {};
}

Status BlocksFile::finish(uint32_t end, const Holes& holes) {
  if (ftruncate(fd_.get(), slot_bytes(end)) != 0) return fail_errno("truncate the cache's blocks file", errno);
  // Punching a hole may take a millisecond, so stop after five seconds. A skipped hole only wastes disk space.
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(5);
  for (const auto& [first, count] : holes)
    if (std::chrono::steady_clock::now() < deadline) punch_hole(fd_.get(), first, count);
  return fdatasync(fd_.get()) == 0 ? Status() : fail_errno("sync the cache's blocks file", errno);
}

Status BlocksFile::create(int cache_dir_fd) {
  if (fd_) return {};
  fd_ = Fd(openat(cache_dir_fd, kBlocksFileName, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
  if (!fd_) return fail_errno("create the cache's blocks file", errno);
  // Disable copy-on-write, with which overwriting a slot would need new disk space.
  if (long flags = 0; ioctl(fd_.get(), FS_IOC_GETFLAGS, &flags) == 0) {
    flags |= FS_NOCOW_FL;
    ioctl(fd_.get(), FS_IOC_SETFLAGS, &flags);
  }
  return {};
}

uint32_t BlocksFile::grow(uint32_t slots) {
  uint32_t grown = 0;
  while (grown < slots) {
    const bool is_hole = !holes_.empty();
    const uint32_t first = is_hole ? holes_.begin()->first : end();
    const uint32_t available = is_hole ? holes_.begin()->second : slots_.capacity() - first;
    const uint32_t count = std::min(available, slots - grown);
    if (count == 0) break;
    if (posix_fallocate(fd_.get(), slot_bytes(first), slot_bytes(count)) != 0) {
      punch_hole(fd_.get(), first, count);  // Release any disk space that the failed call has allocated.
      slots = grown + count / 2;
      continue;
    }
    if (is_hole) {
      holes_.erase(first);
      if (count < available) holes_[first + count] = available - count;
    } else {
      slots_.head().end.store(end_ += count);
    }
    size_ += count;
    grown += count;
    for (uint32_t i = 0; i < count; ++i) slots_.release(first + i);
  }
  return grown;
}

uint32_t BlocksFile::shrink(uint32_t slots, uint32_t max_holes) {
  std::vector<std::pair<uint32_t, uint32_t>> runs;
  for (uint32_t i = 0; i < slots && runs.size() < max_holes; ++i) {
    const std::optional<uint32_t> slot = slots_.allocate(SlotPriority::kUnevictable, {}, kUnread);
    if (!slot) break;
    if (runs.empty() || runs.back().first + runs.back().second != *slot) runs.emplace_back(*slot, 0);
    ++runs.back().second;
  }
  uint32_t shrunk = 0;
  for (const auto& [first, count] : runs) {
    if (punch_hole(fd_.get(), first, count)) {
      holes_[first] = count;
      shrunk += count;
    } else {
      for (uint32_t i = 0; i < count; ++i) slots_.release(first + i);
    }
  }
  size_ -= shrunk;
  return shrunk;
}

Status BlocksFile::read(uint32_t slot, MutableByteView page) const {
  return check_full_transfer(pread(fd_.get(), page.data(), page.size(), slot_bytes(slot)),
                             "read a block from the cache");
}

void BlocksFile::advise_read(uint32_t first_slot, uint32_t count) const {
  posix_fadvise(fd_.get(), slot_bytes(first_slot), slot_bytes(count), POSIX_FADV_WILLNEED);
}

Status BlocksFile::write(uint32_t slot, ByteView page) const {
  return check_full_transfer(pwrite(fd_.get(), page.data(), page.size(), slot_bytes(slot)),
                             "write a block to the cache");
}

Status BlocksFile::write_run(uint32_t first_slot, std::span<const ByteView> pages) const {
  std::vector<iovec> pieces;
  for (const ByteView page : pages) pieces.push_back({const_cast<std::byte*>(page.data()), page.size()});
  const ssize_t written = pwritev(fd_.get(), pieces.data(), static_cast<int>(pieces.size()), slot_bytes(first_slot));
  if (written == slot_bytes(static_cast<uint32_t>(pages.size()))) return {};
  return fail_errno("write blocks to the cache", written < 0 ? errno : EIO);
}

// Write-back errors are reported for the whole file, so this checks a range after its end, where there is no I/O to
// wait for.
Status BlocksFile::check_write_back() const {
  if (sync_file_range(fd_.get(), slot_bytes(end()), 1, SYNC_FILE_RANGE_WAIT_BEFORE) == 0) return {};
  if (errno != EIO && errno != ENOSPC && errno != EDQUOT) return {};  // The check is not supported here.
  return fail_errno("sync the cache's blocks file", errno);
}

}  // namespace helium::vfs
