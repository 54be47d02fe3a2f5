// DiskRoom decides how the compute's disk space is shared. In order of priority:
//
// - WAL is always written, and takes any missing space from the WAL reserve (wal_reserve.h). So do other files that
//   PostgreSQL writes in a critical section, and the checkpointer's files, because a checkpoint is what frees space.
// - Urgent blocks take a free slot, the slot of any evictable block, or a new slot. As a last resort they use the WAL
//   reserve, except for one segment.
// - Temporary and other plain files may grow while the WAL reserve is complete. The cache gives up all evictable blocks
//   for them.
// - Blocks that cannot be evicted get space while the WAL reserve is complete, even beyond the cache's budget.
//   Otherwise the write fails with ENOSPC.
// - Other blocks get space up to the budget, leaving some of the disk to other programs. After that, they replace each
//   other.
//
// If safekeepers or the control plane use the same disk, blocks and temporary files also leave the cluster's disk
// reserve free (control/node/disk_reserve.h). Only the first blocks of a cache may use it, so that an endpoint can still
// start.
//
// A start needs space for the WAL reserve, one WAL segment and some blocks. Without it, the start is refused before it
// requests a term. Files left by earlier runs are removed first if they occupy that space.
//
// The rules are pure functions, and one DiskRoom object in the agent applies them.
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

inline constexpr uint64_t kRoomForOneSegment = uint64_t{16} << 20;
inline constexpr uint64_t kRoomForFirstBlocks = uint64_t{16} << 20;  // Catalogs and small files of an empty database.

// The free space of a disk that is available to unprivileged users.
struct FreeRoom {
  uint64_t bytes = 0;
  uint64_t files = UINT64_MAX;  // Free inodes. Not every file system counts them.
};

// Returns the free bytes that a start requires.
constexpr uint64_t room_to_start() { return kWalReserveBytes + kRoomForOneSegment + kRoomForFirstBlocks; }
inline constexpr uint64_t kFilesToStart = 1000;  // Inodes for pgdata and for one database's catalogs.
constexpr bool may_start(FreeRoom free) { return free.bytes >= room_to_start() && free.files >= kFilesToStart; }

// With less than this free, the files of earlier runs are removed before the start instead of after it.
inline constexpr FreeRoom kKeepFree{uint64_t{512} << 20, 10 * kFilesToStart};
constexpr bool trash_goes_first(FreeRoom free) { return free.bytes < kKeepFree.bytes || free.files < kKeepFree.files; }

// Returns the default max_wal_size: a quarter of the free space, between 64 MB and 1 GB. This keeps WAL that waits for
// a checkpoint from filling the disk.
constexpr uint64_t max_wal_size_for(uint64_t free_bytes) {
  const uint64_t quarter = free_bytes / 4;
  constexpr uint64_t kLeast = uint64_t{64} << 20, kMost = uint64_t{1} << 30;
  return quarter < kLeast ? kLeast : quarter > kMost ? kMost : quarter;
}

// Returns the default cache budget, given the free space at startup.
constexpr uint64_t default_budget(uint64_t free_bytes) { return free_bytes / 4; }
// Returns the free space to leave for other programs. The cache uses it only for blocks that cannot be evicted, and
// shrinks when half of it is gone.
constexpr uint64_t spared_for_others(uint64_t free_bytes) { return std::min(free_bytes / 4, kKeepFree.bytes); }

// Returns the part of the WAL reserve that urgent blocks must not use.
constexpr uint64_t left_at_last(uint64_t reserve_whole) { return reserve_whole / 2; }
// Returns the space that must be free, in addition to a complete WAL reserve, before the disk no longer counts as full.
constexpr uint64_t free_again(uint64_t reserve_whole) { return reserve_whole / 16; }

enum class Room : uint8_t {
  kThere,  // Space was available, but another process may take it first.
  kSoon,   // Space will be available once storage has the written blocks.
  kNone,
};

class DiskRoom {
 public:
  DiskRoom(Arena arena, int cache_dir_fd, uint64_t reserve_bytes, uint64_t disk_reserve_bytes, BlocksFile& file,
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
  void look();
  // Grows the cache or evicts cold blocks if few slots are free.
  void keep_slots_free();
  // The make functions try to free space, and never wait for storage or PostgreSQL. An urgent request never gets kSoon.
  Room make_slot(Need need);
  Room make_room_to_grow(uint64_t bytes);  // Frees space for a plain file.
  // Like make_room_to_grow(), but leaves the disk reserve free.
  Room make_unreserved_room(uint64_t bytes) { return make_room_to_grow(bytes + disk_reserve_bytes_); }
  uint64_t unreserved_bytes() const;  // Free space beyond the disk reserve.
  // Returns the disk space of the blocks file.
  uint64_t cache_bytes();

  // Sets the deadline for the next horizon. After it, blocks that wait for the write clock count as not evictable.
  void expect_horizon(std::chrono::steady_clock::time_point deadline) {
    horizon_deadline_.store(deadline.time_since_epoch().count());
  }
  bool is_stalled() const { return std::chrono::steady_clock::now().time_since_epoch().count() > horizon_deadline_.load(); }

  uint32_t budget() const { return budget_; }       // In slots.
  uint64_t waits() const { return waits_.load(); }  // How often kSoon was returned.

 private:
  uint64_t free_bytes() const;
  uint64_t free_for_blocks() const;
  uint64_t missing() REQUIRES(mutex_);  // Refills the WAL reserve from free space, and returns the bytes that it still lacks.
  void settle() REQUIRES(mutex_);  // Clears the disk_full flag if the WAL reserve is complete and enough space is free.
  Room note_full() REQUIRES(mutex_);
  Room note_wait();
  uint64_t needed() const;  // The size that the cache needs, in slots.
  uint32_t lacking_slots() const;
  void grow() REQUIRES(mutex_);
  void refill() REQUIRES(mutex_);
  uint32_t yield(uint64_t slots, Evictor::Take take) REQUIRES(mutex_);

  const Arena arena_;
  const BlockSlots slots_;
  const int cache_dir_fd_;
  const uint64_t reserve_bytes_;
  const uint64_t disk_reserve_bytes_;
  BlocksFile& file_;
  Evictor& evictor_;
  uint32_t budget_ = 0;        // This field and the next two are constant after start().
  uint32_t fitting_ = 0;       // The part of the budget that fit on the disk at startup.
  uint64_t spared_bytes_ = 0;  // See spared_for_others().
  std::atomic<int64_t> horizon_deadline_ = INT64_MAX;
  std::atomic<uint64_t> waits_ = 0;
  Mutex mutex_;  // Serializes the growing and shrinking of the blocks file, and the refilling of the WAL reserve.
  bool was_full_ GUARDED_BY(mutex_) = false;  // Whether the log last reported the disk as full.
};

}  // namespace helium::vfs
