// BlockSlots allocates the 8 kB slots of the file cache/blocks and records which block owns each slot. It is the part
// of the arena that has a Head followed by, for each slot, an owner (u64: entry << 32 | blkno), a free bit and a heat
// byte (a small read count and some flags).
//
// A slot is free, owned, or without disk space (blocks_file.h). The caller that takes a slot sets its owner, which is
// only a hint until the block's cell also points to the slot. Slots are handed out in ascending order, so that blocks
// that arrive together are adjacent in the file.
//
// Ownership: A BlockSlots is a view of the arena.
// Threads: Any thread of any process may use it. It uses no locks, heap allocation or exceptions.

#pragma once

#include <atomic>
#include <cstdint>
#include <optional>

#include "compute/vfs/shared/futex.h"

namespace helium::vfs {

inline constexpr const char* kBlocksFileName = "blocks";

// The priority of a request for a slot. The value is the number of margins (Head::margin) of free slots that the
// request must leave for requests of higher priority.
enum class SlotPriority : uint32_t {
  kUrgent = 0,     // A read waits for the slot, or the writer can neither fail nor wait for storage.
  kEvictable = 1,  // The slot is for a block that can be evicted later.
  kUnevictable = 2,
};
// The eviction thread is woken when the number of free slots falls to kLowMargins * Head::margin.
inline constexpr uint32_t kLowMargins = 3;
// The eviction thread evicts blocks until kTargetMargins * Head::margin slots are free.
inline constexpr uint32_t kTargetMargins = 4;

// How often a block was read. PostgreSQL's shared buffers absorb repeated accesses, so a scan reads each block once.
enum Heat : uint8_t { kUnread = 0, kCold = 1, kHot = 2, kHottest = 3 };
inline constexpr uint8_t kHeatMask = 3;
// A flag in a slot's heat byte that prevents repeated attempts on the same page version until the block is next
// written. It is set when an eviction has failed because the page's residue (the data that storage's copy lacks,
// residues.h) could not be saved, or when IndexPageSender has tried to send the page to storage.
inline constexpr uint8_t kTriedMark = 4;
inline constexpr uint8_t kFetchedMark = 8;  // The block was fetched and has not been read yet.
// Reading this block triggers the next readahead window (read_streams.h).
inline constexpr uint8_t kReadaheadMark = 16;

class BlockSlots {
 public:
  struct alignas(64) Head {
    // Number of free slots, never above the number of set free bits. Processes that need a slot wait on it as a futex.
    std::atomic<uint32_t> free;
    std::atomic<uint32_t> next;        // The slot at which the next search starts.
    std::atomic<uint32_t> end;         // No slot at or after this index has ever been free.
    std::atomic<uint32_t> margin;      // Free slots that are held back for each higher SlotPriority.
    std::atomic<uint32_t> wakeup_seq;  // The futex on which the eviction thread sleeps.
  };
  struct Owner {
    uint32_t entry = 0;  // 0 means no owner.
    uint32_t blkno = 0;
  };

  // `capacity` must be a multiple of 64.
  BlockSlots(char* base, uint32_t capacity) : base_(base), capacity_(capacity) {}
  static uint64_t bytes_for(uint32_t capacity) { return sizeof(Head) + uint64_t{capacity} * 9 + capacity / 8; }

  Head& head() const { return *reinterpret_cast<Head*>(base_); }
  uint32_t capacity() const { return capacity_; }
  uint32_t free() const { return head().free.load(); }
  // Returns how many free slots a request of this priority must leave.
  uint32_t reserved_above(SlotPriority need) const {
    return static_cast<uint32_t>(need) * head().margin.load(std::memory_order_relaxed);
  }

  // Allocates a free slot. Returns nothing if the remaining ones are reserved for requests of higher priority.
  std::optional<uint32_t> allocate(SlotPriority need, Owner owner, Heat heat) const;
  void assign(uint32_t slot, Owner owner, Heat heat) const;  // The caller must already hold the slot.
  // Makes the slot free. It does not wake waiting processes.
  void release(uint32_t slot) const;
  Owner owner(uint32_t slot) const;

  // Returns the slot's heat byte. Concurrent updates may be lost.
  std::atomic<uint8_t>& heat(uint32_t slot) const {
    return reinterpret_cast<std::atomic<uint8_t>*>(bits() + capacity_ / 64)[slot];
  }
  // Records a read by raising the heat. Clears kFetchedMark and kReadaheadMark, and returns those of them that were
  // set.
  uint8_t note_read(uint32_t slot) const {
    const uint8_t current = heat(slot).load(std::memory_order_relaxed);
    const auto marks = static_cast<uint8_t>(current & (kFetchedMark | kReadaheadMark));
    const auto next = static_cast<uint8_t>(current - marks + ((current & kHeatMask) != kHottest));
    if (next != current) heat(slot).store(next, std::memory_order_relaxed);
    return marks;
  }

  void wake_eviction_thread() const;
  void wait_for_free_slot(uint32_t micros) const { futex_wait(head().free, free(), micros); }
  void wake_waiters() const { futex_wake(head().free, INT32_MAX); }

 private:
  std::atomic<uint64_t>* owners() const { return reinterpret_cast<std::atomic<uint64_t>*>(base_ + sizeof(Head)); }
  std::atomic<uint64_t>* bits() const { return owners() + capacity_; }
  uint32_t claim_free_bit() const;

  char* base_;
  uint32_t capacity_;
};

}  // namespace helium::vfs
