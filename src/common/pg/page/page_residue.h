// A page's residue is the state that WAL redo does not restore but that running transactions still need:
//
//   heap    the command id and combo flag of tuples that a running transaction inserted, deleted or locked
//   btree   VACUUM's cycle id, and the flag on the last page of a split
//
// When a compute evicts a page and later gets it back from the pageserver, that state is missing. Applying the saved
// residue to the returned page restores bytes that the page had before and changes no others. An extension's page that
// is mistaken for a heap or btree page is therefore not harmed. Pages written by one statement usually have equal
// residues. A residue is never persisted.
//
// Pages have 8192 bytes and belong to a main fork. The functions are pure.
// Source: PostgreSQL 14 to 18 htup_details.h, nbtree.h, heap_mask(), btree_mask().

#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/bytes.h"

namespace helium::pg {

struct PageResidue {
  struct CommandIdRange {
    uint16_t first = 0, last = 0;  // A range of item numbers. UINT16_MAX means up to the page's last item.
    uint32_t cid = 0;
    bool is_combo = false;
    friend auto operator<=>(const CommandIdRange&, const CommandIdRange&) = default;
  };
  std::vector<CommandIdRange> commands;
  uint16_t cycle_id = 0;
  bool is_split_end = false;

  bool empty() const { return *this == PageResidue(); }
  friend auto operator<=>(const PageResidue&, const PageResidue&) = default;
};

// Extracts the residue of a page. No transaction older than `oldest_xid` may be running. Returns nullopt if redo plus a
// residue cannot restore this page, because a speculative insertion or a BRIN evacuation is in progress or the page is
// of an unknown kind.
std::optional<PageResidue> extract_residue(ByteView page, uint32_t blkno, uint32_t oldest_xid);

// Applies `residue` to `page`. If the page has a checksum, it is recomputed.
void apply_residue(const PageResidue& residue, MutableByteView page, uint32_t blkno);

}  // namespace helium::pg
