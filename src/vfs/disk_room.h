// DiskRoom: who gets the compute's disk. All that Helium puts there is decided here, in this order:
//
//   WAL                 always; what it lacks it takes from its reserve (wal_reserve.h). So do other files that
//   PostgreSQL writes
//                       in a critical section, and the checkpointer's: it is what makes room
//   urgent blocks       a free slot, that of any block that may leave, a new one; at last from the reserve, but for one
//   segment temporary and       beside a whole reserve; the cache makes way, all that may leave other plain files
//   blocks that stay    beside a whole reserve, beyond the budget too; else ENOSPC
//   other blocks        up to the budget, and leaving some of the disk to other programs; then each other's slots
//
// If safekeepers or the control plane use the same disk, blocks and temporary files also leave the cluster's disk
// reserve free (cluster/disk_reserve.h). Only the first blocks of a cache may use it, so that an endpoint can still
// start.
//
// A start needs room for the reserve, a segment of WAL and some blocks, and is refused before it asks for a term; what
// earlier lives left goes first if it takes that room.
//
// Unit: bytes, or slots where it says so. Pure functions, and one object in the agent that acts on them.
// Errors: kNoSpace, kIo. Threads: any.

#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <mutex>
#include <utility>

#include "base/result.h"
#include "vfs/evictor.h"
#include "vfs/wal_reserve.h"

namespace helium::vfs {

inline constexpr uint64_t kRoomForOneSegment = uint64_t{16} << 20;
inline constexpr uint64_t kRoomForFirstBlocks = uint64_t{16} << 20;  // catalogs and small files of an empty database

// What is free on a disk, for users without privileges.
struct FreeRoom {
  uint64_t bytes = 0;
  uint64_t files = UINT64_MAX;  // inodes; not every file system counts them
};

// What a start must find.
constexpr uint64_t room_to_start() { return kWalReserveBytes + kRoomForOneSegment + kRoomForFirstBlocks; }
inline constexpr uint64_t kFilesToStart = 1000;  // pgdata's, and those of one database's catalogs
constexpr bool may_start(FreeRoom free) { return free.bytes >= room_to_start() && free.files >= kFilesToStart; }

// With less than this free, what earlier lives left is removed before the start instead of after it.
inline constexpr FreeRoom kKeepFree{uint64_t{512} << 20, 10 * kFilesToStart};
constexpr bool trash_goes_first(FreeRoom free) { return free.bytes < kKeepFree.bytes || free.files < kKeepFree.files; }

// max_wal_size for a disk with so much free: a quarter, 64 MB to 1 GB. WAL that waits for a checkpoint must not be what
// fills the disk.
constexpr uint64_t max_wal_size_for(uint64_t free_bytes) {
  const uint64_t quarter = free_bytes / 4;
  constexpr uint64_t kLeast = uint64_t{64} << 20, kMost = uint64_t{1} << 30;
  return quarter < kLeast ? kLeast : quarter > kMost ? kMost : quarter;
}

// Of a disk with so much free at the start.
constexpr uint64_t default_budget(uint64_t free_bytes) { return free_bytes / 4; }
// The cache takes this only for what must stay, and shrinks when half of it is gone.
constexpr uint64_t spared_for_others(uint64_t free_bytes) { return std::min(free_bytes / 4, kKeepFree.bytes); }

// What urgent blocks leave of the reserve.
constexpr uint64_t left_at_last(uint64_t reserve_whole) { return reserve_whole / 2; }
// So much must be free beside a whole reserve until the disk counts as one with room.
constexpr uint64_t free_again(uint64_t reserve_whole) { return reserve_whole / 16; }

enum class Room : uint8_t {
  kThere,  // or was: others may be quicker
  kSoon,   // when storage has what was written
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

  // Before PostgreSQL runs: the reserve and the first slots. A budget of 0 is the default.
  Status start(uint64_t budget_bytes);
  // Now and then: takes room for the reserve back, and what the cache has too much.
  void look();
  void keep_slots_free();
  // None of them waits for storage or for PostgreSQL. An urgent need is never told kSoon.
  Room make_slot(Need need);
  Room make_room_to_grow(uint64_t bytes);  // for a plain file
  // The same without using the disk reserve.
  Room make_unreserved_room(uint64_t bytes) { return make_room_to_grow(bytes + disk_reserve_bytes_); }
  uint64_t unreserved_bytes() const;  // free beyond the disk reserve
  uint64_t cache_bytes();

  // From then on, blocks that wait for the write clock count as staying.
  void expect_horizon(std::chrono::steady_clock::time_point deadline) {
    horizon_deadline_.store(deadline.time_since_epoch().count());
  }
  bool is_stalled() const { return std::chrono::steady_clock::now().time_since_epoch().count() > horizon_deadline_.load(); }

  uint32_t budget() const { return budget_; }       // slots
  uint64_t waits() const { return waits_.load(); }  // how often kSoon was said

 private:
  // Under mutex_, all of them.
  uint64_t free_bytes() const;
  uint64_t free_for_blocks() const;
  uint64_t missing();  // of the reserve, which gets what is free
  void settle();       // a whole reserve ends the disk's being full
  Room note_full();
  Room note_wait();
  uint64_t needed() const;  // slots
  uint32_t lacking_slots() const;
  void grow();
  void refill();
  uint32_t yield(uint64_t slots, Evictor::Take take);

  const Arena arena_;
  const BlockSlots slots_;
  const int cache_dir_fd_;
  const uint64_t reserve_bytes_;
  const uint64_t disk_reserve_bytes_;
  BlocksFile& file_;
  Evictor& evictor_;
  uint32_t budget_ = 0;        // constant from the start on,
  uint32_t fitting_ = 0;       // as much of it as the disk had,
  uint64_t spared_bytes_ = 0;  // and this
  std::atomic<int64_t> horizon_deadline_ = INT64_MAX;
  std::atomic<uint64_t> waits_ = 0;
  std::mutex mutex_;
  bool was_full_ = false;  // guarded by mutex_: as the log has it
};

}  // namespace helium::vfs
