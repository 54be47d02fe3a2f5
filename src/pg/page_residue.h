// A page's residue: what redo does not bring back, and running transactions still need.
//
//   heap    command id and combo bit of tuples that such a transaction has made, deleted or locked
//   btree   VACUUM's cycle id, and the mark on the last page of a split
//
// Laid over what redo makes of the same page, it restores bytes that the page had and changes no others; so an extension's
// page that is taken for one of these comes to no harm. Pages of one statement mostly have equal residues. It is never stored.
// Pages are 8192 bytes of a main fork. Pure. Source: PostgreSQL 14 to 18 htup_details.h, nbtree.h, heap_mask(), btree_mask().

#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <vector>

#include "base/bytes.h"

namespace helium::pg {

struct PageResidue {
  struct Command {
    uint16_t first = 0, last = 0;  // item numbers; UINT16_MAX: to the page's end
    uint32_t cid = 0;
    bool is_combo = false;
    friend auto operator<=>(const Command&, const Command&) = default;
  };
  std::vector<Command> commands;
  uint16_t cycle_id = 0;
  bool is_split_end = false;

  bool empty() const { return *this == PageResidue(); }
  friend auto operator<=>(const PageResidue&, const PageResidue&) = default;
};

// No transaction before `oldest_xid` runs. Nothing: no residue makes up for this page (a speculative insertion or a BRIN's
// evacuation is under way, or it is of an unknown kind).
std::optional<PageResidue> residue_of(ByteView page, uint32_t blkno, uint32_t oldest_xid);

// A page that has a checksum gets a new one.
void lay_over(const PageResidue& residue, MutableByteView page, uint32_t blkno);

}  // namespace helium::pg
