// Masks the parts of a page in which two correct copies may differ, by setting them to fixed values. The result of
// Helium's redo can then be compared byte by byte with the check image that wal_consistency_checking logs.
//
// Source: PostgreSQL 15 bufmask.c, heapam.c heap_mask, nbtxlog.c btree_mask, gistxlog.c, hash_xlog.c, ginxlog.c,
// spgxlog.c, brin_xlog.c, sequence.c seq_mask, generic_xlog.c generic_mask.

#pragma once

#include <cstdint>
#include <optional>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "common/pg/rel.h"

namespace helium::redo {

// Masks the page in place, like the resource manager's rm_mask. It is stricter for a visibility map and keeps all bytes
// after the page header, which PostgreSQL would mask as the hole. Returns kRedo if the page header is invalid.
Status mask_page(uint8_t rmgr, uint8_t info, const pg::RelTag& rel, uint32_t blkno, MutableByteView page);

// Returns the offset of the first byte that differs, or nullopt if the pages are equal.
std::optional<uint32_t> compare_pages(ByteView a, ByteView b);

}  // namespace helium::redo
