// Redo of RM_GENERIC_ID, which bloom, pgvector and other extensions use. It writes byte ranges into the page and then
// zeroes the hole. The block data is a sequence of: offset u16, length u16, and that many bytes.
// Source: PostgreSQL 15 generic_xlog.c; the same in 14 to 18.

#include <algorithm>

#include "common/redo/rmgr_redo.h"

namespace helium::redo {

Status redo_generic(const BlockRedo& redo) {
  ByteReader delta(redo.ref.data);
  while (delta.remaining() > 0) {
    const uint32_t offset = delta.u16();
    const uint32_t length = delta.u16();
    const ByteView bytes = delta.raw(length);
    if (delta.failed()) return redo_error("page delta of {} bytes at offset {} is truncated", length, offset);
    if (offset + length > pg::kBlockSize)
      return redo_error("page delta of {} bytes at offset {} extends past the end of the page", length, offset);
    std::ranges::copy(bytes, redo.page.begin() + offset);
  }
  // The delta does not cover the hole, so zero it.
  const uint32_t lower = pg::page_lower(redo.page);
  const uint32_t upper = pg::page_upper(redo.page);
  if (lower < pg::kPageHeaderSize || lower > upper || upper > pg::kBlockSize)
    return redo_error("corrupted page pointers: lower {}, upper {}", lower, upper);
  std::ranges::fill(redo.page.subspan(lower, upper - lower), std::byte{0});
  redo.set_lsn();
  return {};
}

}  // namespace helium::redo
