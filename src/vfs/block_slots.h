// BlockSlots: which block has which 8 kB of the file cache/blocks. A part of the arena: the head, then for each slot an owner
// (u64: entry << 32 | blkno), a free bit and a heat byte.
//
// A slot is free, or owned, or has no room on the disk (blocks_file.h). Whoever takes one names its owner; that is a hint until
// the block's cell names the slot, too. Slots go out in ascending order, so that blocks that come together lie together.
// Ownership: a view. Threads: any, of any process, without a lock. No allocation, no exception.

#pragma once

#include <atomic>
#include <cstdint>
#include <optional>

#include "vfs/futex.h"

namespace helium::vfs {

inline constexpr const char* kBlocksFileName = "blocks";

// Who wants a slot. Each leaves so many margins of free slots to those before it.
enum class Need : uint32_t {
  kUrgent = 0,   // a read waits for it, or the writer can neither fail nor wait for storage
  kPassing = 1,  // for a block that will leave again
  kStaying = 2,
};
inline constexpr uint32_t kLowMargins = 3;   // with so few free, the keeper is called
inline constexpr uint32_t kFullMargins = 4;  // and frees so many

// How often a block was read. PostgreSQL's buffers take the reads that belong together, so a scan reads each once.
enum Heat : uint8_t { kUnread = 0, kCold = 1, kHot = 2, kHottest = 3 };
inline constexpr uint8_t kHeatMask = 3;
inline constexpr uint8_t kTriedMark = 4;  // these bytes have no residue, or the carrier has had them: no second try
inline constexpr uint8_t kFetchedMark = 8;    // fetched for a reader who has yet to come
inline constexpr uint8_t kMiddleMark = 16;    // who reads it asks for the next window (read_streams.h)

class BlockSlots {
 public:
  struct alignas(64) Head {
    std::atomic<uint32_t> free;    // never more than bits are set; futex of who waits for a slot
    std::atomic<uint32_t> next;    // where the search goes on
    std::atomic<uint32_t> end;     // no slot from here on was ever free
    std::atomic<uint32_t> margin;  // in slots
    std::atomic<uint32_t> bell;    // futex of the keeper
  };
  struct Owner {
    uint32_t entry = 0;  // 0: nobody
    uint32_t blkno = 0;
  };

  // `capacity` is a multiple of 64.
  BlockSlots(char* base, uint32_t capacity) : base_(base), capacity_(capacity) {}
  static uint64_t bytes_for(uint32_t capacity) { return sizeof(Head) + uint64_t{capacity} * 9 + capacity / 8; }

  Head& head() const { return *reinterpret_cast<Head*>(base_); }
  uint32_t capacity() const { return capacity_; }
  uint32_t free() const { return head().free.load(); }
  uint32_t left_by(Need need) const { return static_cast<uint32_t>(need) * head().margin.load(std::memory_order_relaxed); }

  std::optional<uint32_t> take(Need need, Owner owner, Heat heat) const;
  void assign(uint32_t slot, Owner owner, Heat heat) const;  // one that the caller has
  void give(uint32_t slot) const;
  Owner owner(uint32_t slot) const;

  // Changes that meet may get lost.
  std::atomic<uint8_t>& heat(uint32_t slot) const { return reinterpret_cast<std::atomic<uint8_t>*>(bits() + capacity_ / 64)[slot]; }
  // Takes the marks that are meant for a reader, and returns them.
  uint8_t note_read(uint32_t slot) const {
    const uint8_t now = heat(slot).load(std::memory_order_relaxed);
    const auto marks = static_cast<uint8_t>(now & (kFetchedMark | kMiddleMark));
    const auto next = static_cast<uint8_t>(now - marks + ((now & kHeatMask) != kHottest));
    if (next != now) heat(slot).store(next, std::memory_order_relaxed);
    return marks;
  }

  void call_keeper() const;
  void wait_for_more(uint32_t micros) const { futex_wait(head().free, free(), micros); }
  void wake_waiters() const { futex_wake(head().free, INT32_MAX); }

 private:
  std::atomic<uint64_t>* owners() const { return reinterpret_cast<std::atomic<uint64_t>*>(base_ + sizeof(Head)); }
  std::atomic<uint64_t>* bits() const { return owners() + capacity_; }
  uint32_t take_bit() const;

  char* base_;
  uint32_t capacity_;
};

}  // namespace helium::vfs
