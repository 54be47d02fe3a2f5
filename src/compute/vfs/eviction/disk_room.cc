#include "compute/vfs/eviction/disk_room.h"

#include <errno.h>
#include <sys/statvfs.h>

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"

namespace helium::vfs {
namespace {

// The cache grows or shrinks by at most this much at a time, because other callers wait meanwhile.
constexpr uint32_t kStepSlotsMax = 8192;
constexpr uint32_t kHolesAtLeisure = 64;  // Holes per non-urgent shrink. Each may take a millisecond.
constexpr uint32_t kSlotsFromReserve = 4;

uint32_t blocks_in(uint64_t bytes) { return static_cast<uint32_t>((bytes + kBlockSize - 1) / kBlockSize); }
uint64_t beyond(uint64_t amount, uint64_t bound) { return amount > bound ? amount - bound : 0; }

}  // namespace

uint64_t DiskRoom::free_bytes() const {
  struct statvfs disk {};
  return fstatvfs(cache_dir_fd_, &disk) == 0 ? uint64_t{disk.f_bavail} * disk.f_frsize : 0;
}

uint64_t DiskRoom::unreserved_bytes() const { return beyond(free_bytes(), disk_reserve_bytes_); }

uint64_t DiskRoom::free_for_blocks() const {
  const uint64_t free = free_bytes(), first = beyond(kRoomForFirstBlocks, uint64_t{file_.size()} * kBlockSize);
  return std::max(beyond(free, disk_reserve_bytes_), std::min(free, first));
}

uint64_t DiskRoom::cache_bytes() {
  const MutexLock lock(mutex_);
  return uint64_t{file_.size()} * kBlockSize;
}

Status DiskRoom::start(uint64_t budget_bytes) {
  const MutexLock lock(mutex_);
  const uint64_t free = free_bytes() + uint64_t{file_.size()} * kBlockSize;  // Count an adopted cache as free space.
  const int64_t reserved = restore_wal_reserve(cache_dir_fd_, reserve_bytes_);
  if (reserved < 0) return fail_errno(fmt::format("reserve {} bytes for WAL", reserve_bytes_), errno);
  if (static_cast<uint64_t>(reserved) < reserve_bytes_)
    return fail(ErrorCode::kNoSpace, fmt::format("not enough disk space to reserve {} MB for WAL", reserve_bytes_ >> 20));
  budget_ = static_cast<uint32_t>(
      std::min<uint64_t>((budget_bytes != 0 ? budget_bytes : default_budget(free)) / kBlockSize, slots_.capacity()));
  fitting_ = static_cast<uint32_t>(std::min<uint64_t>(budget_, free / kBlockSize));
  spared_bytes_ = spared_for_others(free);
  slots_.head().margin.store(margin_for(budget_));
  HELIUM_TRY(file_.create(cache_dir_fd_));
  grow();
  return {};
}

// --- The WAL reserve ---

uint64_t DiskRoom::missing() {
  const int64_t reserved = restore_wal_reserve(cache_dir_fd_, reserve_bytes_);
  return reserved < 0 ? reserve_bytes_ : beyond(reserve_bytes_, static_cast<uint64_t>(reserved));
}

void DiskRoom::settle() {
  std::atomic<uint32_t>& disk_full = arena_.header().disk_full;
  if (disk_full.load() == 0 || missing() != 0 || free_for_blocks() < free_again(reserve_bytes_)) return;
  disk_full.store(0);
  // A process sets disk_full after it takes from the reserve. If the store above overwrote that, this check notices.
  if (wal_reserve_left(cache_dir_fd_) < reserve_bytes_) {
    disk_full.store(1);
    return;
  }
  if (std::exchange(was_full_, false)) log::info("the disk has free space again", {{"reserve", reserve_bytes_}});
}

Room DiskRoom::note_full() {
  arena_.header().disk_full.store(1);
  if (!std::exchange(was_full_, true))
    log::warn("the disk is full: only WAL may grow until space is freed",
              {{"reserve_left", wal_reserve_left(cache_dir_fd_)}});
  return Room::kNone;
}

// --- The cache ---

uint64_t DiskRoom::needed() const {
  const Census census = evictor_.census();
  return size_needed(fitting_, census.staying() + (is_stalled() ? census.soon : 0));
}

uint32_t DiskRoom::lacking_slots() const {
  return static_cast<uint32_t>(beyond(kFullMargins * margin_for(budget_), slots_.free()));
}

void DiskRoom::grow() {
  const uint64_t size = file_.size(), must = beyond(needed(), size);
  if (must == 0 && size >= budget_) return;
  settle();
  if (arena_.header().disk_full.load() != 0) return;
  const uint64_t free = free_for_blocks();
  const uint64_t may = std::min(beyond(budget_, size), beyond(free_bytes(), spared_bytes_) / kBlockSize);
  const uint64_t step = std::clamp<uint64_t>(size / 8, kFullMargins * margin_for(budget_), kStepSlotsMax);
  file_.grow(static_cast<uint32_t>(std::min({std::max(must, may), step, free / kBlockSize})));
}

void DiskRoom::refill() {
  for (uint32_t size = UINT32_MAX; std::exchange(size, file_.size()) != file_.size(); grow())
    if (lacking_slots() == 0) return;
  if (lacking_slots() > 0) evictor_.evict(lacking_slots(), Evictor::Take::kCold);
  if (lacking_slots() > 0) grow();  // The sweep has updated the count of blocks that cannot be evicted.
}

uint32_t DiskRoom::yield(uint64_t slots, Evictor::Take take) {
  const auto wanted = static_cast<uint32_t>(std::min<uint64_t>(slots, kStepSlotsMax));
  for (const Evictor::Take each : {Evictor::Take::kCold, take})
    evictor_.evict(static_cast<uint32_t>(beyond(wanted + slots_.left_by(Need::kStaying), slots_.free())), each);
  return file_.shrink(wanted, take == Evictor::Take::kCold ? kHolesAtLeisure : wanted);
}

Room DiskRoom::note_wait() {
  ++waits_;
  slots_.call_keeper();
  return Room::kSoon;
}

void DiskRoom::keep_slots_free() {
  if (slots_.free() >= kLowMargins * margin_for(budget_)) return;
  const MutexLock lock(mutex_);
  refill();
  if (slots_.free() > slots_.left_by(Need::kPassing)) slots_.wake_waiters();
}

Room DiskRoom::make_slot(Need need) {
  const MutexLock lock(mutex_);
  const uint64_t evicted = evictor_.evicted(), size = file_.size();
  // Other processes take freed slots immediately, so a retry is worthwhile as long as any slot was freed or added.
  const auto is_there = [&] { return slots_.free() > slots_.left_by(need) || evictor_.evicted() > evicted || file_.size() > size; };
  // Some blocks are always waiting to reach storage. A block that cannot be evicted does not wait for those slots.
  const uint32_t enough = slots_.left_by(need) + (need == Need::kStaying ? margin_for(budget_) : 0);
  const auto is_coming = [&] { return need != Need::kUrgent && slots_.free() + evictor_.census().soon > enough; };
  if (!is_there()) refill();
  if (is_there()) return Room::kThere;
  // During a stall, the part of the cache for evictable blocks may hold only hot blocks. Those cool down only when
  // there are too many of them, so they are evicted regardless of heat.
  if (is_coming() && !is_stalled()) return note_wait();
  evictor_.evict(margin_for(budget_), Evictor::Take::kAny);
  if (is_there()) return Room::kThere;
  if (is_coming()) return note_wait();
  settle();
  const uint64_t fitting = disk_reserve_bytes_ == 0 ? UINT32_MAX : free_for_blocks() / kBlockSize;
  if (arena_.header().disk_full.load() == 0)
    file_.grow(static_cast<uint32_t>(std::min<uint64_t>(margin_for(budget_), fitting)));
  if (!is_there() && need == Need::kUrgent && wal_reserve_left(cache_dir_fd_) > left_at_last(reserve_bytes_)) {
    release_wal_reserve(cache_dir_fd_, kSlotsFromReserve * kBlockSize);
    arena_.header().disk_full.store(1);  // Set after taking from the reserve, as everywhere else.
    file_.grow(kSlotsFromReserve);
  }
  return is_there() ? Room::kThere : note_full();
}

Room DiskRoom::make_room_to_grow(uint64_t bytes) {
  const MutexLock lock(mutex_);
  const auto lacks = [&]() REQUIRES(mutex_) {
    // An incomplete reserve means that no space is left, even if a disk with quotas reports some.
    const uint64_t missing_now = missing();
    return beyond(missing_now + bytes, missing_now == 0 ? free_bytes() : 0);
  };
  // Free a little extra, so that the file does not need a request for every block.
  if (const uint64_t first = lacks(); first != 0) yield(blocks_in(first + 2 * free_again(reserve_bytes_)), Evictor::Take::kAny);
  if (const uint64_t still = lacks(); still != 0) {
    const bool is_coming = slots_.free() + evictor_.census().soon > slots_.left_by(Need::kStaying) + blocks_in(still);
    return is_coming && !is_stalled() ? note_wait() : note_full();
  }
  settle();
  return Room::kThere;
}

void DiskRoom::look() {
  const MutexLock lock(mutex_, std::try_to_lock);
  if (!lock.owns_lock()) return;
  // Other programs may have filled the disk since the credit was granted.
  std::atomic<int64_t>& credit = arena_.header().temporary_credit;
  if (credit.load() > static_cast<int64_t>(unreserved_bytes() / 8)) credit.store(0);
  // WAL is always written. On a disk that counts as full, frequent checkpoints keep it from using up the disk reserve.
  const uint64_t overdrawn = beyond(disk_reserve_bytes_, free_bytes());
  if (overdrawn != 0) arena_.header().disk_full.store(1);
  if (arena_.header().disk_full.load() != 0) {
    if (const uint64_t lacks = missing(); lacks != 0) yield(blocks_in(lacks + free_again(reserve_bytes_)), Evictor::Take::kAny);
    if (missing() > reserve_bytes_ / 2) note_full();
    settle();
  }
  const uint64_t spare = beyond(file_.size(), needed());
  const uint64_t for_reserve = std::min(overdrawn / kBlockSize, beyond(file_.size(), blocks_in(kRoomForFirstBlocks)));
  const uint64_t wanted =
      std::max({beyond(file_.size(), budget_), beyond(spared_bytes_ / 2, free_bytes()) / kBlockSize, for_reserve});
  if (spare != 0 && wanted != 0) yield(std::min(spare, wanted), Evictor::Take::kCold);
}

}  // namespace helium::vfs
