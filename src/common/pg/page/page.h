// Access to a PostgreSQL page, which has 8192 bytes and consists of a header, item ids, free space, tuples and a
// special area.
//
//   offset  size  field                 meaning
//        0     8  pd_lsn                end of the last record that changed the page: high half, then low half
//        8     2  pd_checksum           0 unless the cluster has checksums
//       10     2  pd_flags              kPd…
//       12     2  pd_lower              end of the item ids, start of free space
//       14     2  pd_upper              end of free space, start of tuples
//       16     2  pd_special            start of the special area
//       18     2  pd_pagesize_version   8192 | 4
//       20     4  pd_prune_xid          hint; also GIN's delete xid
//       24     4n item ids              offset 15 bits, flags 2 bits, length 15 bits
//
// The caller must pass views of exactly kBlockSize bytes. Only page_init() and page_checksum() CHECK that. The header's
// content is untrusted, so call page_header_valid() and item_in_bounds() before using its offsets. The functions are
// pure and thread safe.
// Source: PostgreSQL 15 bufpage.h, itemid.h, checksum_impl.h.

#pragma once

#include <cstdint>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/pg/constants.h"

namespace helium::pg {

inline constexpr uint32_t kPageHeaderSize = 24;  // SizeOfPageHeaderData
inline constexpr uint32_t kItemIdSize = 4;
inline constexpr uint16_t kPageLayoutVersion = 4;  // PG_PAGE_LAYOUT_VERSION

inline constexpr size_t kPdChecksumAt = 8;
inline constexpr size_t kPdFlagsAt = 10;
inline constexpr size_t kPdLowerAt = 12;
inline constexpr size_t kPdUpperAt = 14;
inline constexpr size_t kPdSpecialAt = 16;
inline constexpr size_t kPdSizeVersionAt = 18;
inline constexpr size_t kPdPruneXidAt = 20;

// Bits of pd_flags.
inline constexpr uint16_t kPdHasFreeLines = 0x0001;
inline constexpr uint16_t kPdPageFull = 0x0002;
inline constexpr uint16_t kPdAllVisible = 0x0004;

constexpr uint32_t max_align(uint32_t size) { return (size + 7) & ~7u; }  // MAXALIGN

inline Lsn page_lsn(ByteView page) {
  return Lsn(static_cast<uint64_t>(load<uint32_t>(page.data())) << 32 | load<uint32_t>(page.data() + 4));
}
inline uint16_t page_stored_checksum(ByteView page) { return load<uint16_t>(page.data() + kPdChecksumAt); }
inline uint16_t page_flags(ByteView page) { return load<uint16_t>(page.data() + kPdFlagsAt); }
inline uint16_t page_lower(ByteView page) { return load<uint16_t>(page.data() + kPdLowerAt); }
inline uint16_t page_upper(ByteView page) { return load<uint16_t>(page.data() + kPdUpperAt); }
inline uint16_t page_special(ByteView page) { return load<uint16_t>(page.data() + kPdSpecialAt); }
inline uint32_t page_prune_xid(ByteView page) { return load<uint32_t>(page.data() + kPdPruneXidAt); }

inline void set_page_lsn(MutableByteView page, Lsn lsn) {
  store<uint32_t>(page.data(), static_cast<uint32_t>(lsn.bytes() >> 32));
  store<uint32_t>(page.data() + 4, static_cast<uint32_t>(lsn.bytes()));
}
inline void set_page_stored_checksum(MutableByteView page, uint16_t v) { store(page.data() + kPdChecksumAt, v); }
inline void set_page_flags(MutableByteView page, uint16_t v) { store(page.data() + kPdFlagsAt, v); }
inline void set_page_lower(MutableByteView page, uint16_t v) { store(page.data() + kPdLowerAt, v); }
inline void set_page_upper(MutableByteView page, uint16_t v) { store(page.data() + kPdUpperAt, v); }
inline void set_page_special(MutableByteView page, uint16_t v) { store(page.data() + kPdSpecialAt, v); }
inline void set_page_prune_xid(MutableByteView page, uint32_t v) { store(page.data() + kPdPruneXidAt, v); }

// Like PageIsNew, returns true if the page was never initialized (pd_upper is 0). page_all_zero() checks every byte
// instead.
inline bool page_is_new(ByteView page) { return page_upper(page) == 0; }
bool page_all_zero(ByteView page);

// Like PageInit, zeroes the page and formats it as an empty page with a special area of `special_size` bytes, rounded
// up for alignment. The page's LSN is zero.
void page_init(MutableByteView page, uint32_t special_size);

// Checks the header of an initialized page. The size and version must be correct, lower ≤ upper ≤ special ≤ 8192 must
// hold, special must be aligned, and no unknown flag may be set.
bool page_header_valid(ByteView page);

// Item ids (line pointers). Item numbers, which PostgreSQL calls offset numbers, start at 1.
enum class ItemFlags : uint8_t { kUnused = 0, kNormal = 1, kRedirect = 2, kDead = 3 };

struct ItemId {
  // The item's byte offset in the page (15 bits). For a redirect, it is the item number of the target.
  uint16_t offset = 0;
  ItemFlags flags = ItemFlags::kUnused;
  uint16_t length = 0;  // The item's length in bytes (15 bits).

  constexpr bool has_storage() const { return length != 0; }
  friend bool operator==(const ItemId&, const ItemId&) = default;
};
constexpr ItemId decode_item_id(uint32_t raw) {
  return ItemId{static_cast<uint16_t>(raw & 0x7FFF), static_cast<ItemFlags>(raw >> 15 & 3),
                static_cast<uint16_t>(raw >> 17)};
}
constexpr uint32_t encode_item_id(ItemId id) {
  return (id.offset & 0x7FFFu) | static_cast<uint32_t>(id.flags) << 15 |
         static_cast<uint32_t>(id.length & 0x7FFF) << 17;
}

// Like PageGetMaxOffsetNumber, returns the number of item ids. Returns 0 for a new page.
inline uint16_t page_item_count(ByteView page) {
  const uint16_t lower = page_lower(page);
  return lower <= kPageHeaderSize ? 0 : static_cast<uint16_t>((lower - kPageHeaderSize) / kItemIdSize);
}
// Returns item id `number`. The caller must have validated the header and checked that `number` is between 1 and
// page_item_count().
inline ItemId page_item_id(ByteView page, uint16_t number) {
  return decode_item_id(load<uint32_t>(page.data() + kPageHeaderSize + (number - 1u) * kItemIdSize));
}
inline void set_page_item_id(MutableByteView page, uint16_t number, ItemId id) {
  store(page.data() + kPageHeaderSize + (number - 1u) * kItemIdSize, encode_item_id(id));
}
// Returns whether the item's bytes lie between pd_upper and pd_special.
inline bool item_in_bounds(ByteView page, ItemId id) {
  return id.offset >= page_upper(page) && static_cast<uint32_t>(id.offset) + id.length <= page_special(page);
}
// Returns the item's bytes. `id` must have passed item_in_bounds().
inline ByteView page_item(ByteView page, ItemId id) { return page.subspan(id.offset, id.length); }
inline MutableByteView page_item(MutableByteView page, ItemId id) { return page.subspan(id.offset, id.length); }

// Like pg_checksum_page, computes the pd_checksum of this page at block `blkno` of its fork (counted across all segment
// files). The result is never zero and does not depend on the stored pd_checksum. New pages have no checksum, so the
// result is meaningless for them.
uint16_t page_checksum(ByteView page, uint32_t blkno);
// Computes and stores the checksum, unless the page is new.
void set_page_checksum(MutableByteView page, uint32_t blkno);

}  // namespace helium::pg
