#include "common/pg/page/free_space_map.h"

#include <algorithm>

namespace helium::pg {
namespace {

// The main fork blocks that an FSM page covers, as the first block and the number of blocks per slot.
struct FsmCoverage {
  uint64_t first;
  uint64_t per_slot;
};
FsmCoverage fsm_coverage(uint32_t blkno) {
  constexpr uint64_t kSlots = kFsmSlots;
  if (blkno == 0) return {0, kSlots * kSlots};
  const uint64_t subtree = (blkno - 1) / (kSlots + 1), index_in_subtree = (blkno - 1) % (kSlots + 1);
  if (index_in_subtree == 0) return {subtree * kSlots * kSlots, kSlots};
  return {(subtree * kSlots + index_in_subtree - 1) * kSlots, 1};
}

}  // namespace

uint32_t fsm_nblocks_for(uint32_t main_nblocks) {
  const uint32_t full_pages = main_nblocks / kFsmSlots;
  const uint32_t upper_pages = 2 + full_pages / kFsmSlots;
  return upper_pages + full_pages + (main_nblocks % kFsmSlots != 0 ? 1 : 0);
}

void clamp_fsm_page(MutableByteView page, uint32_t blkno, uint32_t main_nblocks) {
  const auto [first, per_slot] = fsm_coverage(blkno);
  const uint64_t used = main_nblocks > first ? (main_nblocks - first + per_slot - 1) / per_slot : 0;
  if (used >= kFsmSlots) return;
  std::ranges::fill(page.subspan(kFsmSlotsAt + used), std::byte{0});
  const MutableByteView nodes = page.subspan(kFsmNodesAt);
  const auto value = [&](size_t node) { return node < nodes.size() ? nodes[node] : std::byte{0}; };
  for (size_t node = kFsmSlotsAt - kFsmNodesAt; node-- > 0;)
    nodes[node] = std::max(value(2 * node + 1), value(2 * node + 2));
}

}  // namespace helium::pg
