// Describes the special area of BRIN pages, and which blocks of a record are revmap pages.
//
// The special area has 8 bytes and ends with flags u16, page type u16. A revmap page holds an array of TIDs between the
// header and the special area, in the range that pd_lower and pd_upper mark as unused.
// Source: PostgreSQL 15 brin_page.h, brin_xlog.h; the same in 14 to 18.

#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "common/pg/page/page.h"
#include "common/pg/wal/wal_record.h"

namespace helium::redo {

inline constexpr uint32_t kBrinSpecialSize = 8;
inline constexpr size_t kBrinPageTypeAt = 6;
inline constexpr uint16_t kBrinMetaPage = 0xF091;
inline constexpr uint16_t kBrinRevmapPage = 0xF092;
inline constexpr uint16_t kBrinRegularPage = 0xF093;

// The operation code of a BRIN record is xl_info & kBrinOpMask.
inline constexpr uint8_t kBrinOpMask = 0x70;
// A flag in xl_info: the new summary tuple is the first on its page, so redo initializes the page.
inline constexpr uint8_t kBrinInitPage = 0x80;
inline constexpr uint8_t kBrinCreateIndex = 0x00;
inline constexpr uint8_t kBrinInsert = 0x10;
inline constexpr uint8_t kBrinUpdate = 0x20;
inline constexpr uint8_t kBrinSamepageUpdate = 0x30;
inline constexpr uint8_t kBrinRevmapExtend = 0x40;
inline constexpr uint8_t kBrinDesummarize = 0x50;

inline void init_brin_page(MutableByteView page, uint16_t type) {
  pg::page_init(page, kBrinSpecialSize);
  store(page.data() + pg::kBlockSize - kBrinSpecialSize + kBrinPageTypeAt, type);
}

inline bool is_brin_revmap_page(ByteView page) {
  return pg::page_special(page) == pg::kBlockSize - kBrinSpecialSize &&
         load<uint16_t>(page.data() + pg::kBlockSize - kBrinSpecialSize + kBrinPageTypeAt) == kBrinRevmapPage;
}

inline bool has_brin_revmap_entries(ByteView page) {
  const ByteView entries = page.first(pg::kBlockSize - kBrinSpecialSize).subspan(pg::kPageHeaderSize);
  return std::ranges::any_of(entries, [](std::byte byte) { return byte != std::byte{0}; });
}

// Returns whether the block is a revmap page in which the record changes an entry.
inline bool is_brin_revmap_block(const pg::DecodedRecord& record, const pg::BlockRef& ref) {
  if (record.rmgr != static_cast<uint8_t>(pg::Rmgr::kBrin)) return false;
  const uint8_t op = record.info & kBrinOpMask;
  return ((op == kBrinInsert || op == kBrinUpdate) && ref.id == 1) || (op == kBrinDesummarize && ref.id == 0);
}

}  // namespace helium::redo
