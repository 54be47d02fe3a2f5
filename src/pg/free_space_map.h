// A free space map: a tree of pages, three levels, stored depth first. Each page is a binary tree of bytes, a node the larger
// of its children; its leaves (slots) stand for pages of the level below, or for blocks of the main fork.
//
// Unit: blocks. Pages are kBlockSize bytes of any content. Pure. Source: PostgreSQL 14 to 18 freespace.c, fsm_internals.h.

#pragma once

#include "pg/page.h"

namespace helium::pg {

inline constexpr uint32_t kFsmNodesAt = kPageHeaderSize + 4;
inline constexpr uint32_t kFsmSlotsAt = kFsmNodesAt + kBlockSize / 2 - 1;
inline constexpr uint32_t kFsmSlots = kBlockSize - kFsmSlotsAt;

// What PostgreSQL cuts the map to when it truncates the main fork.
uint32_t fsm_nblocks_for(uint32_t main_nblocks);

// Takes out of block `blkno` of a map all room behind the main fork's end.
void clamp_fsm_page(MutableByteView page, uint32_t blkno, uint32_t main_nblocks);

}  // namespace helium::pg
