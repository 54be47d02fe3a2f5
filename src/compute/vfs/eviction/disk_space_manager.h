// DiskSpaceManager decides how the compute's disk space is shared. In order of priority:
//
// - WAL is always written, and takes any missing space from the WAL reserve (wal_reserve.h). So do other files that
//   PostgreSQL writes in a critical section, and the checkpointer's files, because a checkpoint is what frees space.
// - Urgent blocks, which a read waits for or whose write must not fail, take a free slot, the slot of any evictable
//   block, or a new slot. As a last resort they use the WAL reserve, except for one segment.
// - Temporary and other plain files may grow while the WAL reserve is complete. The cache gives up all evictable blocks
//   for them.
// - Blocks that cannot be evicted get space while the WAL reserve is complete, even beyond the cache's budget.
//   Otherwise the write fails with ENOSPC.
// - Other blocks get space up to the budget, leaving some of the disk to other programs. After that, they replace each
//   other.
//
// If safekeepers or the control plane use the same disk, blocks and temporary files also leave the cluster's disk
// reserve free (node/daemons/disk_reserve.h). Only the first blocks of a cache may use it, so that an endpoint can
// still start.
//
// A start needs space for the WAL reserve, one WAL segment and some blocks. Without it, the start is refused before the
// compute contacts the safekeepers to become their primary. Files left by earlier runs are removed first if they occupy
// that space.
//
// The rules are pure functions, and one DiskSpaceManager object in the agent applies them.
// Unit: Bytes, or slots where noted.
// Errors: kNoSpace, kIo.
// Threads: Thread-safe.

#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <utility>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "compute/vfs/eviction/evictor.h"
#include "compute/vfs/shared/wal_reserve.h"

namespace helium::vfs {

inline constexpr uint64_t kBytesForOneSegment = uint64_t{16} << 20;
inline constexpr uint64_t kBytesForFirstBlocks = uint64_t{16} << 20;  // Catalogs and small files of an empty database.

// The free space of a disk that is available to unprivileged users.
struct FreeSpace {
  uint64_t bytes = 0;
  uint64_t files = UINT64_MAX;  // Free inodes. Not every file system counts them.
};

// Returns the free bytes that a start requires.
constexpr uint64_t bytes_to_start() { return kWalReserveBytes + kBytesForOneSegment + kBytesForFirstBlocks; }
inline constexpr uint64_t kFilesToStart = 1000;  // Inodes for pgdata and for one database's catalogs.
constexpr bool may_start(FreeSpace free) { return free.bytes >= bytes_to_start() && free.files >= kFilesToStart; }

// With less than this free, the files of earlier runs are removed before the start instead of after it.
inline constexpr FreeSpace kLowSpaceThreshold{uint64_t{512} << 20, 10 * kFilesToStart};
constexpr bool must_clean_before_start(FreeSpace free) {
  return free.bytes < kLowSpaceThreshold.bytes || free.files < kLowSpaceThreshold.files;
}

// Returns the default max_wal_size: a quarter of the free space, between 64 MB and 1 GB. This keeps WAL that waits for
// a checkpoint from filling the disk.
constexpr uint64_t max_wal_size_for(uint64_t free_bytes) {
  const uint64_t quarter = free_bytes / 4;
  constexpr uint64_t kMin = uint64_t{64} << 20, kMax = uint64_t{1} << 30;
  return quarter < kMin ? kMin : quarter > kMax ? kMax : quarter;
}

// Returns the default cache budget, given the free space at startup.
constexpr uint64_t default_budget(uint64_t free_bytes) { return free_bytes / 4; }
// Returns how many bytes of the disk to leave free for other programs. The cache grows into that space only for blocks
// that cannot be evicted, and shrinks when less than half of that space is still free.
constexpr uint64_t bytes_left_for_others(uint64_t free_bytes) {
  return std::min(free_bytes / 4, kLowSpaceThreshold.bytes);
}

// Returns how many bytes of the WAL reserve are strictly for WAL. The cache may take the rest for urgent blocks, which
// are those that a read waits for or whose write must not fail.
constexpr uint64_t protected_wal_reserve(uint64_t reserve_bytes) { return reserve_bytes / 2; }
// Returns the space that must be free, in addition to a complete WAL reserve, before the disk no longer counts as full.
constexpr uint64_t full_disk_hysteresis(uint64_t reserve_bytes) { return reserve_bytes / 16; }

enum class SpaceStatus : uint8_t {
  kAvailable,  // Space was available, but another process may take it first.
  kSoon,       // Space will be available once storage has the written blocks.
  kNone,
};

class DiskSpaceManager {
 public:
  DiskSpaceManager(Arena arena, int cache_dir_fd, uint64_t reserve_bytes, uint64_t disk_reserve_bytes, BlocksFile& file,
                   Evictor& evictor)
      : arena_(arena),
        slots_(arena.block_slots()),
        cache_dir_fd_(cache_dir_fd),
        reserve_bytes_(reserve_bytes),
        disk_reserve_bytes_(disk_reserve_bytes),
        file_(file),
        evictor_(evictor) {}

  // Allocates the WAL reserve and the first slots. Call it before PostgreSQL runs. A budget of 0 selects the default.
  Status start(uint64_t budget_bytes);
  // Refills the WAL reserve, and shrinks the cache if it is too large. Call it periodically.
  void run_maintenance();
  // Grows the cache or evicts cold blocks if few slots are free. Shrinks a cache that exceeds its share by one step.
  void keep_slots_free();
  // free_slot_for() and free_space_for_file() try to free space, and never wait for storage or PostgreSQL. A request
  // with SlotPriority::kUrgent is never told to wait (SpaceStatus::kSoon).
  SpaceStatus free_slot_for(SlotPriority need);
  SpaceStatus free_space_for_file(uint64_t bytes);  // Frees space for a plain file.
  // Like free_space_for_file(), but leaves the disk reserve free.
  SpaceStatus free_unreserved_space(uint64_t bytes) { return free_space_for_file(bytes + disk_reserve_bytes_); }
  uint64_t unreserved_bytes() const;  // Free space beyond the disk reserve.
  // Returns the disk space of the blocks file.
  uint64_t cache_bytes();

  // Sets the time by which the write clock (write_clock.h) should confirm that storage has more of the written blocks.
  // After that time, is_stalled() is true, and the cache grows instead of making writers wait for those blocks.
  void set_horizon_deadline(std::chrono::steady_clock::time_point deadline) {
    horizon_deadline_.store(deadline.time_since_epoch().count());
  }
  bool is_stalled() const {
    return std::chrono::steady_clock::now().time_since_epoch().count() > horizon_deadline_.load();
  }

  // See CacheServer::set_share().
  void set_share(uint64_t bytes);
  bool is_below_half_of_budget() const { return file_.size() < budget() / 2; }
  uint32_t own_budget() const { return budget_; }                       // In slots.
  uint32_t budget() const { return std::min(budget_, share_.load()); }  // In slots.
  uint64_t waits() const { return waits_.load(); }                      // How often kSoon was returned.

 private:
  uint64_t free_bytes() const;
  uint64_t free_for_blocks() const;
  uint64_t refill_wal_reserve()
      REQUIRES(mutex_);  // Refills the WAL reserve from free space, and returns the bytes that it still lacks.
  void clear_disk_full_if_possible()
      REQUIRES(mutex_);  // Clears the disk_full flag if the WAL reserve is complete and enough space is free.
  SpaceStatus mark_disk_full() REQUIRES(mutex_);
  SpaceStatus record_wait();
  uint64_t needed_slots() const;  // The size that the cache needs, in slots.
  uint32_t missing_free_slots() const;
  void grow() REQUIRES(mutex_);
  void refill_free_slots() REQUIRES(mutex_);
  uint32_t evict_and_shrink(uint64_t slots, Evictor::Mode mode) REQUIRES(mutex_);

  const Arena arena_;
  const BlockSlots slots_;
  const int cache_dir_fd_;
  const uint64_t reserve_bytes_;
  const uint64_t disk_reserve_bytes_;
  BlocksFile& file_;
  Evictor& evictor_;
  uint32_t budget_ = 0;            // This field and the next two are constant after start().
  uint32_t usable_budget_ = 0;     // The part of the budget that fit on the disk at startup.
  uint64_t bytes_for_others_ = 0;  // The free disk space to leave for other programs.
  std::atomic<int64_t> horizon_deadline_ = INT64_MAX;
  std::atomic<uint64_t> waits_ = 0;
  std::atomic<uint32_t> share_ = UINT32_MAX;  // In slots.
  Mutex mutex_;  // Serializes the growing and shrinking of the blocks file, and the refilling of the WAL reserve.
  std::chrono::steady_clock::time_point share_expires_at_ GUARDED_BY(mutex_);
  bool was_full_ GUARDED_BY(mutex_) = false;  // Whether the log last reported the disk as full.
};

}  // namespace helium::vfs
