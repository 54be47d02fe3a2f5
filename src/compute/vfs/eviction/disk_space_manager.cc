#include "compute/vfs/eviction/disk_space_manager.h"

#include <errno.h>
#include <sys/statvfs.h>

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"

namespace helium::vfs {
namespace {

// The cache grows or shrinks by at most this many slots at a time, because other callers wait for mutex_ meanwhile.
constexpr uint32_t kStepSlotsMax = 8192;
// A shrink that is not urgent punches at most this many holes in the blocks file. Each may take a millisecond.
constexpr uint32_t kMaxHolesNonUrgent = 64;
constexpr uint32_t kSlotsFromReserve = 4;

uint32_t blocks_in(uint64_t bytes) { return static_cast<uint32_t>((bytes + kBlockSize - 1) / kBlockSize); }
uint64_t excess_over(uint64_t amount, uint64_t bound) { return amount > bound ? amount - bound : 0; }

}  // namespace

uint64_t DiskSpaceManager::free_bytes() const {
  struct statvfs disk{};
  return fstatvfs(cache_dir_fd_, &disk) == 0 ? uint64_t{disk.f_bavail} * disk.f_frsize : 0;
}

uint64_t DiskSpaceManager::unreserved_bytes() const { return excess_over(free_bytes(), disk_reserve_bytes_); }

uint64_t DiskSpaceManager::free_for_blocks() const {
  const uint64_t free = free_bytes(), first = excess_over(kBytesForFirstBlocks, uint64_t{file_.size()} * kBlockSize);
  return std::max(excess_over(free, disk_reserve_bytes_), std::min(free, first));
}

uint64_t DiskSpaceManager::cache_bytes() {
  const MutexLock lock(mutex_);
  return uint64_t{file_.size()} * kBlockSize;
}

Status DiskSpaceManager::start(uint64_t budget_bytes) {
  const MutexLock lock(mutex_);
  // The blocks file may have been taken over from an earlier run. Its space counts as free when the budget is computed.
  const uint64_t free = free_bytes() + uint64_t{file_.size()} * kBlockSize;
  const int64_t reserved = restore_wal_reserve(cache_dir_fd_, reserve_bytes_);
  if (reserved < 0) return fail_errno(fmt::format("reserve {} bytes for WAL", reserve_bytes_), errno);
  if (static_cast<uint64_t>(reserved) < reserve_bytes_)
    return fail(ErrorCode::kNoSpace,
                fmt::format("not enough disk space to reserve {} MB for WAL", reserve_bytes_ >> 20));
  budget_ = static_cast<uint32_t>(
      std::min<uint64_t>((budget_bytes != 0 ? budget_bytes : default_budget(free)) / kBlockSize, slots_.capacity()));
  usable_budget_ = static_cast<uint32_t>(std::min<uint64_t>(budget_, free / kBlockSize));
  bytes_for_others_ = bytes_left_for_others(free);
  slots_.head().margin.store(margin_for(budget_));
  HELIUM_TRY(file_.create(cache_dir_fd_));
  grow();
  return {};
}

// --- The WAL reserve ---

uint64_t DiskSpaceManager::refill_wal_reserve() {
  const int64_t reserved = restore_wal_reserve(cache_dir_fd_, reserve_bytes_);
  return reserved < 0 ? reserve_bytes_ : excess_over(reserve_bytes_, static_cast<uint64_t>(reserved));
}

void DiskSpaceManager::clear_disk_full_if_possible() {
  std::atomic<uint32_t>& disk_full = arena_.header().disk_full;
  if (disk_full.load() == 0 || refill_wal_reserve() != 0 || free_for_blocks() < full_disk_hysteresis(reserve_bytes_))
    return;
  disk_full.store(0);
  // A PostgreSQL process may have just taken space from the WAL reserve and then set disk_full, which the store above
  // would have overwritten. The reserve is incomplete in that case, so set the flag again.
  if (wal_reserve_size(cache_dir_fd_) < reserve_bytes_) {
    disk_full.store(1);
    return;
  }
  if (std::exchange(was_full_, false)) log::info("the disk has free space again", {{"reserve", reserve_bytes_}});
}

SpaceStatus DiskSpaceManager::mark_disk_full() {
  arena_.header().disk_full.store(1);
  if (!std::exchange(was_full_, true))
    log::warn("the disk is full: only WAL may grow until space is freed",
              {{"reserve_left", wal_reserve_size(cache_dir_fd_)}});
  return SpaceStatus::kNone;
}

// --- The cache ---

void DiskSpaceManager::set_share(uint64_t bytes) {
  const MutexLock lock(mutex_);
  share_ = static_cast<uint32_t>(
      std::clamp<uint64_t>(bytes / kBlockSize, 8 * kTargetMargins * margin_for(budget_), UINT32_MAX));
  share_expires_at_ = std::chrono::steady_clock::now() + std::chrono::seconds(30);
}

uint64_t DiskSpaceManager::needed_slots() const {
  const SweepStats stats = evictor_.sweep_stats();
  return size_needed(std::min(usable_budget_, budget()),
                     stats.unevictable() + (is_stalled() ? stats.evictable_soon : 0));
}

uint32_t DiskSpaceManager::missing_free_slots() const {
  return static_cast<uint32_t>(excess_over(kTargetMargins * margin_for(budget_), slots_.free()));
}

void DiskSpaceManager::grow() {
  const uint64_t size = file_.size(), required = excess_over(needed_slots(), size);
  if (required == 0 && size >= budget()) return;
  clear_disk_full_if_possible();
  if (arena_.header().disk_full.load() != 0) return;
  const uint64_t free = free_for_blocks();
  const uint64_t allowed =
      std::min(excess_over(budget(), size), excess_over(free_bytes(), bytes_for_others_) / kBlockSize);
  const uint64_t step = std::clamp<uint64_t>(size / 8, kTargetMargins * margin_for(budget_), kStepSlotsMax);
  file_.grow(static_cast<uint32_t>(std::min({std::max(required, allowed), step, free / kBlockSize})));
}

void DiskSpaceManager::refill_free_slots() {
  for (uint32_t size = UINT32_MAX; std::exchange(size, file_.size()) != file_.size(); grow())
    if (missing_free_slots() == 0) return;
  if (missing_free_slots() > 0) evictor_.evict(missing_free_slots(), Evictor::Mode::kCold);
  // Try to grow again. The eviction sweep has recounted the unevictable blocks, which may allow a larger cache.
  if (missing_free_slots() > 0) grow();
}

uint32_t DiskSpaceManager::evict_and_shrink(uint64_t slots, Evictor::Mode mode) {
  const auto wanted = static_cast<uint32_t>(std::min<uint64_t>(slots, kStepSlotsMax));
  for (const Evictor::Mode each : {Evictor::Mode::kCold, mode})
    evictor_.evict(
        static_cast<uint32_t>(excess_over(wanted + slots_.reserved_above(SlotPriority::kUnevictable), slots_.free())),
        each);
  return file_.shrink(wanted, mode == Evictor::Mode::kCold ? kMaxHolesNonUrgent : wanted);
}

SpaceStatus DiskSpaceManager::record_wait() {
  ++waits_;
  slots_.wake_eviction_thread();
  return SpaceStatus::kSoon;
}

void DiskSpaceManager::keep_slots_free() {
  // A share can fall by gigabytes, for which the steps of run_maintenance() are too rare.
  if (file_.size() > share_.load()) {
    const MutexLock lock(mutex_);
    if (const uint64_t excess = excess_over(file_.size(), std::max<uint64_t>(share_.load(), needed_slots())))
      evict_and_shrink(excess, Evictor::Mode::kCold);
  }
  if (slots_.free() >= kLowMargins * margin_for(budget_)) return;
  const MutexLock lock(mutex_);
  refill_free_slots();
  if (slots_.free() > slots_.reserved_above(SlotPriority::kEvictable)) slots_.wake_waiters();
}

SpaceStatus DiskSpaceManager::free_slot_for(SlotPriority need) {
  const MutexLock lock(mutex_);
  const uint64_t evicted = evictor_.evicted(), size = file_.size();
  // Other processes take freed slots immediately, so a retry is worthwhile as long as any slot was freed or added.
  const auto is_available = [&] {
    return slots_.free() > slots_.reserved_above(need) || evictor_.evicted() > evicted || file_.size() > size;
  };
  // `enough` is the number of free or soon evictable slots above which waiting is worthwhile. Under a write load, a few
  // blocks are always about to become evictable. So a request for an unevictable block requires margin_for() more of
  // them, and otherwise grows the cache instead of waiting.
  const uint32_t enough = slots_.reserved_above(need) + (need == SlotPriority::kUnevictable ? margin_for(budget_) : 0);
  const auto is_available_soon = [&] {
    return need != SlotPriority::kUrgent && slots_.free() + evictor_.sweep_stats().evictable_soon > enough;
  };
  if (!is_available()) refill_free_slots();
  if (is_available()) return SpaceStatus::kAvailable;
  // If enough written blocks will be evictable once storage has them, make the caller wait for that, unless it has
  // already taken too long. Otherwise evict any evictable block. That includes frequently read blocks, which a normal
  // sweep spares but which may be the only evictable ones.
  if (is_available_soon() && !is_stalled()) return record_wait();
  evictor_.evict(margin_for(budget_), Evictor::Mode::kAny);
  if (is_available()) return SpaceStatus::kAvailable;
  if (is_available_soon()) return record_wait();
  clear_disk_full_if_possible();
  const uint64_t slots_that_fit = disk_reserve_bytes_ == 0 ? UINT32_MAX : free_for_blocks() / kBlockSize;
  if (arena_.header().disk_full.load() == 0)
    file_.grow(static_cast<uint32_t>(std::min<uint64_t>(margin_for(budget_), slots_that_fit)));
  if (!is_available() && need == SlotPriority::kUrgent &&
      wal_reserve_size(cache_dir_fd_) > protected_wal_reserve(reserve_bytes_)) {
    release_wal_reserve(cache_dir_fd_, kSlotsFromReserve * kBlockSize);
    // Set disk_full only after taking from the WAL reserve. In the opposite order, clear_disk_full_if_possible() could
    // find the reserve still complete and clear the flag.
    arena_.header().disk_full.store(1);
    file_.grow(kSlotsFromReserve);
  }
  return is_available() ? SpaceStatus::kAvailable : mark_disk_full();
}

SpaceStatus DiskSpaceManager::free_space_for_file(uint64_t bytes) {
  const MutexLock lock(mutex_);
  const auto shortfall = [&]() REQUIRES(mutex_) {
    // If the WAL reserve cannot be refilled, treat the free space as zero. A file system with quotas may report free
    // space that cannot be allocated.
    const uint64_t missing_now = refill_wal_reserve();
    return excess_over(missing_now + bytes, missing_now == 0 ? free_bytes() : 0);
  };
  // Free a little more than is missing, so that a growing file does not cause a request to the agent for every block.
  if (const uint64_t first = shortfall(); first != 0)
    evict_and_shrink(blocks_in(first + 2 * full_disk_hysteresis(reserve_bytes_)), Evictor::Mode::kAny);
  if (const uint64_t remaining = shortfall(); remaining != 0) {
    const bool is_available_soon = slots_.free() + evictor_.sweep_stats().evictable_soon >
                                   slots_.reserved_above(SlotPriority::kUnevictable) + blocks_in(remaining);
    return is_available_soon && !is_stalled() ? record_wait() : mark_disk_full();
  }
  clear_disk_full_if_possible();
  return SpaceStatus::kAvailable;
}

void DiskSpaceManager::run_maintenance() {
  const MutexLock lock(mutex_, std::try_to_lock);
  if (!lock.owns_lock()) return;
  if (std::chrono::steady_clock::now() > share_expires_at_) share_ = UINT32_MAX;
  // Other programs may have filled the disk since temporary files were last allowed to grow (temporary_files.h).
  std::atomic<int64_t>& credit = arena_.header().temporary_credit;
  if (credit.load() > static_cast<int64_t>(unreserved_bytes() / 8)) credit.store(0);
  // WAL writes are never refused, so they could use up the disk reserve (the free space left for other services). Once
  // they reach it, mark the disk as full. That triggers frequent checkpoints, which remove old WAL.
  const uint64_t reserve_deficit = excess_over(disk_reserve_bytes_, free_bytes());
  if (reserve_deficit != 0) arena_.header().disk_full.store(1);
  if (arena_.header().disk_full.load() != 0) {
    if (const uint64_t shortfall = refill_wal_reserve(); shortfall != 0)
      evict_and_shrink(blocks_in(shortfall + full_disk_hysteresis(reserve_bytes_)), Evictor::Mode::kAny);
    if (refill_wal_reserve() > reserve_bytes_ / 2) mark_disk_full();
    clear_disk_full_if_possible();
  }
  const uint64_t spare = excess_over(file_.size(), needed_slots());
  const uint64_t for_reserve =
      std::min(reserve_deficit / kBlockSize, excess_over(file_.size(), blocks_in(kBytesForFirstBlocks)));
  const uint64_t wanted = std::max({excess_over(file_.size(), budget()),
                                    excess_over(bytes_for_others_ / 2, free_bytes()) / kBlockSize, for_reserve});
  if (spare != 0 && wanted != 0) evict_and_shrink(std::min(spare, wanted), Evictor::Mode::kCold);
}

}  // namespace helium::vfs
