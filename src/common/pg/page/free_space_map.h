// Helpers for the free space map (FSM). The map is a three-level tree of pages, stored depth first. Each page holds a
// binary tree of bytes in which a node is the maximum of its children. The leaves (slots) represent the pages of the
// next lower level or, on the lowest level, blocks of the main fork.
//
// Sizes are in blocks. Pages must be kBlockSize bytes long and may have any content. The functions are pure.
// Source: PostgreSQL 14 to 18 freespace.c, fsm_internals.h.

#pragma once

#include "common/pg/page/page.h"

namespace helium::pg {

inline constexpr uint32_t kFsmNodesAt = kPageHeaderSize + 4;
inline constexpr uint32_t kFsmSlotsAt = kFsmNodesAt + kBlockSize / 2 - 1;
inline constexpr uint32_t kFsmSlots = kBlockSize - kFsmSlotsAt;

// Returns the size to which PostgreSQL truncates the map when it truncates the main fork to `main_nblocks`.
uint32_t fsm_nblocks_for(uint32_t main_nblocks);

// Clears all free space that FSM block `blkno` records for blocks past the end of the main fork.
void clamp_fsm_page(MutableByteView page, uint32_t blkno, uint32_t main_nblocks);

}  // namespace helium::pg
