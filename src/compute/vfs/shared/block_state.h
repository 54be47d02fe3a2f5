// The state of one cached block is a 64-bit word. This file defines the word, and its legal transitions as pure
// functions.
//
//   bits   field        meaning
//   0..2   state        BlockState
//   3..17  pins         number of processes that are writing the block in place (only in state present)
//   18     unreplayable WAL replay would not reproduce the written page, so storage cannot replace it
//   19     written      PostgreSQL has written the block since it was fetched
//   20..63 generation   incremented by every transition that invalidates earlier observations
//
// Each function takes the observed word and returns the word to install by compare-and-swap, or nothing if the
// transition is not allowed now. If the swap fails, the caller reads the word again. A word of zero means *untouched*:
// the block has not been fetched or written in this run. What it contains depends on the file's limit, which is the
// number of leading blocks that storage provides and which only decreases. An untouched block below the limit is
// absent, and one at or above the limit is all zeros.
//
// The protocols are:
// - Read: If the block is present, read its slot and then read the word again. Discard the bytes unless
//   still_valid(before, after).
// - Write: Call begin_write(), write the bytes, record the current epoch in the block's cell (write_clock.h), and call
//   end_write().
// - Fill: Save the word when the request is sent to storage. When the page arrives, call begin_fill() on exactly that
//   word, check the limit again, write the bytes, and call end_fill(). So any write, truncation or removal in between
//   cancels the fill.
// - Evict: Call begin_evict() and decide whether the block may be evicted. Then either call end_evict() and free the
//   slot, or call cancel_evict().
// - Truncate: Increment the file's `resize_seq` (while it is odd, readers wait and then retry), and lower the limit.
//   Call discard() on each touched block after the new end and free its slot. Lower the size, and increment the counter
//   again.
//
// A slot is freed only after a transition that increments the generation, so a reader of a freed slot always notices.
//
// block_state_test.cc explores every interleaving of these protocols. See also docs/internals/file-layer.md.

#pragma once

#include <cstdint>
#include <optional>

#include "common/pg/page/page_class.h"

namespace helium::vfs {

enum class BlockState : uint8_t {
  // The block has not been fetched or written since the compute started. If its number is below the file's
  // Entry::limit, it must be fetched from storage. Otherwise it is all zeros.
  kUntouched = 0,
  kAbsent = 1,    // Evicted. Storage has the block.
  kFilling = 2,   // One process owns the block and writes its bytes. All others wait.
  kPresent = 3,   // The block's slot holds its contents.
  kEvicting = 4,  // The agent is deciding whether to evict the block.
  kZero = 5,      // All zeros, without a slot. It is never filled from storage.
};

struct BlockWord {
  uint64_t raw = 0;

  static constexpr int kPinShift = 3;
  static constexpr uint64_t kPinOne = uint64_t{1} << kPinShift;
  static constexpr uint32_t kPinsMax = 0x7FFF;
  static constexpr uint64_t kPinMask = uint64_t{kPinsMax} << kPinShift;
  static constexpr uint64_t kUnreplayableBit = uint64_t{1} << 18;
  static constexpr uint64_t kWrittenBit = uint64_t{1} << 19;
  static constexpr int kGenerationShift = 20;

  constexpr BlockState state() const { return static_cast<BlockState>(raw & 7); }
  constexpr uint32_t pins() const { return static_cast<uint32_t>((raw & kPinMask) >> kPinShift); }
  constexpr bool written() const { return raw & kWrittenBit; }
  constexpr bool unreplayable() const { return raw & kUnreplayableBit; }
  constexpr uint64_t generation() const { return raw >> kGenerationShift; }
  constexpr BlockWord with(BlockState state) const { return {(raw & ~uint64_t{7}) | static_cast<uint64_t>(state)}; }
  constexpr BlockWord unwritten() const { return {raw & ~(kWrittenBit | kUnreplayableBit)}; }
  constexpr BlockWord next_generation() const { return {raw + (uint64_t{1} << kGenerationShift)}; }
  friend constexpr bool operator==(BlockWord, BlockWord) = default;
};

// Says where the contents of a block that was never fetched or written come from. `limit` is the number of leading
// blocks of the file that storage provides, as read at the time of the check.
enum class BlockOrigin : uint8_t { kStorage, kLocal };  // blkno < limit, blkno >= limit
constexpr BlockOrigin origin_of(uint32_t blkno, uint32_t limit) {
  return blkno < limit ? BlockOrigin::kStorage : BlockOrigin::kLocal;
}

enum class ReadPlan : uint8_t {
  kRead,  // Read the slot, then check still_valid().
  kZeros,
  kFetch,  // Request the block from the agent, then check again.
  kWait,   // Another process owns the block for the duration of one system call.
};
constexpr ReadPlan plan_read(BlockWord word, BlockOrigin origin) {
  switch (word.state()) {
    case BlockState::kUntouched: return origin == BlockOrigin::kStorage ? ReadPlan::kFetch : ReadPlan::kZeros;
    case BlockState::kAbsent: return ReadPlan::kFetch;
    case BlockState::kPresent: return ReadPlan::kRead;
    case BlockState::kZero: return ReadPlan::kZeros;
    case BlockState::kFilling:
    case BlockState::kEvicting: break;
  }
  return ReadPlan::kWait;
}

// Returns whether bytes that were read between these two observations of the word belong to the block. It ignores
// concurrent writes in place, which PostgreSQL's page locks take care of.
constexpr bool still_valid(BlockWord before, BlockWord after) {
  return after.state() == BlockState::kPresent && before.generation() == after.generation();
}

// Returns whether writing this page marks the block as unreplayable, which means that storage could not reproduce it
// from WAL. A page without an LSN is replayable if the block came from storage, because it can then differ from
// storage's page only in hint bits.
constexpr bool is_unreplayable_write(pg::PageClass page, BlockOrigin origin) {
  return page == pg::PageClass::kNeverLogged ? origin == BlockOrigin::kLocal : page != pg::PageClass::kLogged;
}

enum class WritePlan : uint8_t {
  kInPlace,  // Install WriteStep::next by compare-and-swap, overwrite the block's slot, and call end_write().
  kNewSlot,  // Like kInPlace, but into a free slot, which stays invisible until it is written.
  kZeros,    // Only swap in `next`.
  kWait,
};
struct WriteStep {
  WritePlan plan = WritePlan::kWait;
  BlockWord next;
};
// Plans the write of a whole block.
constexpr WriteStep begin_write(BlockWord word, BlockOrigin origin, pg::PageClass page) {
  const BlockWord written_word{word.unwritten().raw | BlockWord::kWrittenBit |
                               (is_unreplayable_write(page, origin) ? BlockWord::kUnreplayableBit : 0)};
  const ReadPlan current = plan_read(word, origin);
  if (current == ReadPlan::kWait || word.pins() == BlockWord::kPinsMax) return {};
  if (current == ReadPlan::kRead) return {WritePlan::kInPlace, {written_word.raw + BlockWord::kPinOne}};
  if (page == pg::PageClass::kZeros) return {WritePlan::kZeros, word.with(BlockState::kZero).next_generation()};
  return {WritePlan::kNewSlot, written_word.with(BlockState::kFilling).next_generation()};
}
// Returns the block's state word after a write has finished. `current` must be freshly loaded, because other writers
// may have changed the word since begin_write().
constexpr BlockWord end_write(BlockWord current) {
  return current.state() == BlockState::kFilling ? current.with(BlockState::kPresent)
                                                 : BlockWord{current.raw - BlockWord::kPinOne};
}
// Returns the state word to install when a write to a new slot has failed: the state `before` the write, with a newer
// generation. So a block that was all zeros stays so, and is not fetched from storage.
constexpr BlockWord abort_write(BlockWord before) { return before.next_generation().next_generation(); }

// Returns whether the block should be requested from storage. If so, `word` must be saved and passed to begin_fill()
// when the page arrives.
constexpr bool fetchable(BlockWord word, BlockOrigin origin) { return plan_read(word, origin) == ReadPlan::kFetch; }
constexpr BlockWord begin_fill(BlockWord ticket) { return ticket.with(BlockState::kFilling).next_generation(); }
constexpr BlockWord end_fill(BlockWord filling) { return filling.with(BlockState::kPresent); }
// Cancels a fill because the bytes could not be written, or because a truncation has removed the block meanwhile, which
// then becomes all zeros.
constexpr BlockWord abort_fill(BlockWord filling, BlockOrigin origin) {
  return filling.with(origin == BlockOrigin::kLocal ? BlockState::kZero : BlockState::kAbsent).next_generation();
}

constexpr std::optional<BlockWord> begin_evict(BlockWord word) {
  if (word.state() != BlockState::kPresent || word.pins() != 0) return std::nullopt;
  return word.with(BlockState::kEvicting).next_generation();
}
constexpr BlockWord end_evict(BlockWord evicting) {
  return evicting.unwritten().with(BlockState::kAbsent).next_generation();
}
constexpr BlockWord cancel_evict(BlockWord evicting) { return evicting.with(BlockState::kPresent); }

// Makes a block zero for a truncation or removal. Returns nothing while another process holds the block, in which case
// the caller waits and retries. The caller must have lowered the file's limit first, so that the block is not fetched
// from storage again.
constexpr std::optional<BlockWord> discard(BlockWord word) {
  if (word.state() == BlockState::kFilling || word.state() == BlockState::kEvicting || word.pins() != 0)
    return std::nullopt;
  return word.unwritten().with(BlockState::kZero).next_generation();
}

// Resets the word for reuse by another file, with a new generation so that no value repeats. The block's file must have
// been removed, and no process may hold the block.
constexpr BlockWord reset_for_reuse(BlockWord word) {
  return BlockWord{word.generation() << BlockWord::kGenerationShift}.next_generation();
}

}  // namespace helium::vfs
