#include "compute/vfs/shared/block_slots.h"

#include <algorithm>
#include <bit>

namespace helium::vfs {

std::optional<uint32_t> BlockSlots::allocate(SlotPriority need, Owner owner, Heat initial_heat) const {
  uint32_t count = free();
  do {
    if (count <= reserved_above(need)) return {};
  } while (!head().free.compare_exchange_weak(count, count - 1));
  const uint32_t slot = claim_free_bit();
  assign(slot, owner, initial_heat);
  if (count == kLowMargins * head().margin.load(std::memory_order_relaxed)) wake_eviction_thread();
  return slot;
}

void BlockSlots::assign(uint32_t slot, Owner owner, Heat initial_heat) const {
  heat(slot).store(initial_heat, std::memory_order_relaxed);
  owners()[slot].store(uint64_t{owner.entry} << 32 | owner.blkno, std::memory_order_relaxed);
}

// Finds a free slot in the bitmap, clears its bit and returns it. The caller has decremented the free count, so there
// is always one to find.
uint32_t BlockSlots::claim_free_bit() const {
  for (uint32_t from = head().next.load(std::memory_order_relaxed);;) {
    if (from >= std::min(head().end.load(), capacity_)) from = 0;
    std::atomic<uint64_t>& word = bits()[from / 64];
    const uint64_t remaining_bits = word.load(std::memory_order_relaxed) >> from % 64;
    if (remaining_bits == 0) {
      from = (from / 64 + 1) * 64;
      continue;
    }
    from += static_cast<uint32_t>(std::countr_zero(remaining_bits));
    const uint64_t bit = uint64_t{1} << from % 64;
    if ((word.fetch_and(~bit) & bit) == 0) continue;
    head().next.store(from + 1, std::memory_order_relaxed);
    return from;
  }
}

void BlockSlots::release(uint32_t slot) const {
  owners()[slot].store(0, std::memory_order_relaxed);
  bits()[slot / 64].fetch_or(uint64_t{1} << slot % 64);
  head().free.fetch_add(1);
}

BlockSlots::Owner BlockSlots::owner(uint32_t slot) const {
  const uint64_t packed = owners()[slot].load(std::memory_order_relaxed);
  return {static_cast<uint32_t>(packed >> 32), static_cast<uint32_t>(packed)};
}

void BlockSlots::wake_eviction_thread() const {
  head().wakeup_seq.fetch_add(1);
  futex_wake(head().wakeup_seq, 1);
}

}  // namespace helium::vfs
