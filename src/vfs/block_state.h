// The life of one cached block as a 64-bit word, and its legal steps as pure functions.
//
//   bits   field        meaning
//   0..2   state        BlockState
//   3..17  pins         processes that are writing the block in place (state present only)
//   18     kept         what was written is not what WAL makes of the block: it never leaves
//   19     written      PostgreSQL wrote the block since it was fetched
//   20..63 generation   raised by every step after which earlier observations are void
//
// Each function takes the word that was observed and returns the word to put there by compare-and-swap, or
// nothing when the step is not allowed now. Who loses the swap looks again. A word of zero is *untouched*:
// what that means is decided by the file's limit, the number of leading blocks that storage provides
// (it only ever falls): below it the block is absent, at or above it a zero block.
//
//   reader   present? read its slot; look again: still_valid(before, after), or the bytes are void
//   writer   begin_write → write bytes → stamp → end_write
//   filler   remembers the word when it asks storage; begin_fill(that very word) → check the limit again →
//            write bytes → end_fill; so a fill is late, hence void, after any write, truncation or removal
//   evictor  begin_evict → judge → end_evict → free the slot; or cancel_evict
//   truncate raise the file's shape counter (odd: readers wait, and read again), lower the limit, discard() each
//            touched block behind it and free its slot, lower the size, raise the counter again
//
// A slot is freed only behind a step that raises the generation: who reads it late, finds out.
//
// Threads: values. block_state_test.cc explores every interleaving of these actors. Rules: docs/file_layer.md.

#pragma once

#include <cstdint>
#include <optional>

#include "pg/page_class.h"

namespace helium::vfs {

enum class BlockState : uint8_t {
  kUntouched = 0,  // see above
  kAbsent = 1,     // evicted, storage has it
  kFilling = 2,    // one process owns the block and writes its bytes; everybody else waits
  kPresent = 3,    // the bytes in its slot are the block
  kEvicting = 4,   // the agent judges whether it may leave
  kZero = 5,       // all zeros, without a slot; never filled from storage
};

struct BlockWord {
  uint64_t raw = 0;

  static constexpr int kPinShift = 3;
  static constexpr uint64_t kPinOne = uint64_t{1} << kPinShift;
  static constexpr uint32_t kPinsMax = 0x7FFF;
  static constexpr uint64_t kPinMask = uint64_t{kPinsMax} << kPinShift;
  static constexpr uint64_t kKeptBit = uint64_t{1} << 18;
  static constexpr uint64_t kWrittenBit = uint64_t{1} << 19;
  static constexpr int kGenerationShift = 20;

  constexpr BlockState state() const { return static_cast<BlockState>(raw & 7); }
  constexpr uint32_t pins() const { return static_cast<uint32_t>((raw & kPinMask) >> kPinShift); }
  constexpr bool written() const { return raw & kWrittenBit; }
  constexpr bool kept() const { return raw & kKeptBit; }
  constexpr uint64_t generation() const { return raw >> kGenerationShift; }
  constexpr BlockWord with(BlockState state) const { return {(raw & ~uint64_t{7}) | static_cast<uint64_t>(state)}; }
  constexpr BlockWord unwritten() const { return {raw & ~(kWrittenBit | kKeptBit)}; }
  constexpr BlockWord next_generation() const { return {raw + (uint64_t{1} << kGenerationShift)}; }
  friend constexpr bool operator==(BlockWord, BlockWord) = default;
};

// Where the block lies in its file, at the moment of asking.
enum class Side : uint8_t { kStorageProvides, kLocal };  // blkno < limit, blkno >= limit
constexpr Side side_of(uint32_t blkno, uint32_t limit) { return blkno < limit ? Side::kStorageProvides : Side::kLocal; }

enum class ReadPlan : uint8_t {
  kRead,   // read its slot, then still_valid()
  kZeros,
  kFetch,  // ask the agent, then look again
  kWait,   // somebody owns the block for the time of one system call
};
constexpr ReadPlan plan_read(BlockWord word, Side side) {
  switch (word.state()) {
    case BlockState::kUntouched: return side == Side::kStorageProvides ? ReadPlan::kFetch : ReadPlan::kZeros;
    case BlockState::kAbsent: return ReadPlan::kFetch;
    case BlockState::kPresent: return ReadPlan::kRead;
    case BlockState::kZero: return ReadPlan::kZeros;
    case BlockState::kFilling:
    case BlockState::kEvicting: break;
  }
  return ReadPlan::kWait;
}

// Bytes read between two looks are the block's. A write in between is PostgreSQL's affair (it locks pages).
constexpr bool still_valid(BlockWord before, BlockWord after) {
  return after.state() == BlockState::kPresent && before.generation() == after.generation();
}

// In front of the limit, a page without an LSN is what storage gave, with hints.
constexpr bool is_kept(pg::PageClass page, Side side) {
  return page == pg::PageClass::kNeverLogged ? side == Side::kLocal : page != pg::PageClass::kLogged;
}

enum class WritePlan : uint8_t {
  kInPlace,  // swap in `next`, write the bytes, end_write
  kNewSlot,  // the same with a free slot in hand; nobody sees it before the bytes are there
  kZeros,    // swap in `next`
  kWait,
};
struct WriteStep {
  WritePlan plan = WritePlan::kWait;
  BlockWord next;
};
// Of a whole block.
constexpr WriteStep begin_write(BlockWord word, Side side, pg::PageClass page) {
  const BlockWord mine{word.unwritten().raw | BlockWord::kWrittenBit | (is_kept(page, side) ? BlockWord::kKeptBit : 0)};
  const ReadPlan now = plan_read(word, side);
  if (now == ReadPlan::kWait || word.pins() == BlockWord::kPinsMax) return {};
  if (now == ReadPlan::kRead) return {WritePlan::kInPlace, {mine.raw + BlockWord::kPinOne}};
  if (page == pg::PageClass::kZeros) return {WritePlan::kZeros, word.with(BlockState::kZero).next_generation()};
  return {WritePlan::kNewSlot, mine.with(BlockState::kFilling).next_generation()};
}
// `now` is the word at this moment.
constexpr BlockWord end_write(BlockWord now) {
  return now.state() == BlockState::kFilling ? now.with(BlockState::kPresent) : BlockWord{now.raw - BlockWord::kPinOne};
}
// The bytes did not reach the new slot: the block is what it was `before`. Zeros never become absent.
constexpr BlockWord abort_write(BlockWord before) { return before.next_generation().next_generation(); }

// Whether storage should be asked for the block at all; the word is then the ticket for begin_fill.
constexpr bool fetchable(BlockWord word, Side side) { return plan_read(word, side) == ReadPlan::kFetch; }
constexpr BlockWord begin_fill(BlockWord ticket) { return ticket.with(BlockState::kFilling).next_generation(); }
constexpr BlockWord end_fill(BlockWord filling) { return filling.with(BlockState::kPresent); }
// The fill turned out late (the limit fell below the block: it is zero now) or its bytes could not be written.
constexpr BlockWord abort_fill(BlockWord filling, Side side) {
  return filling.with(side == Side::kLocal ? BlockState::kZero : BlockState::kAbsent).next_generation();
}

constexpr std::optional<BlockWord> begin_evict(BlockWord word) {
  if (word.state() != BlockState::kPresent || word.pins() != 0) return std::nullopt;
  return word.with(BlockState::kEvicting).next_generation();
}
constexpr BlockWord end_evict(BlockWord evicting) { return evicting.unwritten().with(BlockState::kAbsent).next_generation(); }
constexpr BlockWord cancel_evict(BlockWord evicting) { return evicting.with(BlockState::kPresent); }

// Truncation and removal: whatever comes at this place later starts as zeros. Nothing while somebody holds
// the block: wait and look again. The caller has lowered the limit before.
constexpr std::optional<BlockWord> discard(BlockWord word) {
  if (word.state() == BlockState::kFilling || word.state() == BlockState::kEvicting || word.pins() != 0)
    return std::nullopt;
  return word.unwritten().with(BlockState::kZero).next_generation();
}

// The block's file is gone, and nobody holds the block: the word may serve another one, and never repeats.
constexpr BlockWord forget(BlockWord word) { return BlockWord{word.generation() << BlockWord::kGenerationShift}.next_generation(); }

}  // namespace helium::vfs
