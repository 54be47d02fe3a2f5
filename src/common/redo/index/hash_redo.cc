// Redo of RM_HASH_ID. The absence of a block reference is significant, because a page that has two roles in a record is
// registered only once.
// Source: PostgreSQL 15 hash_xlog.c, hash_xlog.h, hash.h, hashpage.c. Versions 14 to 18 write the same layouts, except
// that VACUUM_ONE_PAGE changed in 16.

#include <bit>
#include <cmath>
#include <cstring>

#include "common/redo/index/index_tuple.h"
#include "common/redo/rmgr_redo.h"

namespace helium::redo {

namespace {

constexpr uint8_t kInitMetaPage = 0x00;
constexpr uint8_t kInitBitmapPage = 0x10;
constexpr uint8_t kInsert = 0x20;
constexpr uint8_t kAddOvflPage = 0x30;
constexpr uint8_t kSplitAllocatePage = 0x40;
constexpr uint8_t kSplitPage = 0x50;
constexpr uint8_t kSplitComplete = 0x60;
constexpr uint8_t kMovePageContents = 0x70;
constexpr uint8_t kSqueezePage = 0x80;
constexpr uint8_t kDelete = 0x90;
constexpr uint8_t kSplitCleanup = 0xA0;
constexpr uint8_t kUpdateMetaPage = 0xB0;
constexpr uint8_t kVacuumOnePage = 0xC0;

// Special area, 16 bytes: prev u32, next u32, bucket u32, flags u16, page id u16.
constexpr uint32_t kOpaqueSize = 16;
constexpr size_t kPrevAt = 0;
constexpr size_t kNextAt = 4;
constexpr size_t kBucketAt = 8;
constexpr size_t kFlagsAt = 12;
constexpr size_t kPageIdAt = 14;
constexpr uint16_t kPageId = 0xFF80;
constexpr uint16_t kUnusedPage = 0x0000;
constexpr uint16_t kOverflowPage = 0x0001;
constexpr uint16_t kBitmapPage = 0x0004;
constexpr uint16_t kMetaPage = 0x0008;
constexpr uint16_t kNeedsSplitCleanup = 0x0040;
constexpr uint16_t kHasDeadTuples = 0x0080;
constexpr uint32_t kNoBucket = 0xFFFFFFFF;

// Offsets in HashMetaPageData, which follows the page header.
constexpr size_t kMagicAt = 0;
constexpr size_t kVersionAt = 4;
constexpr size_t kTuplesAt = 8;  // The tuple count, which is stored as a double.
constexpr size_t kFillFactorAt = 16;
constexpr size_t kPageSizeAt = 18;
constexpr size_t kBitmapSizeAt = 20;
constexpr size_t kBitmapShiftAt = 22;
constexpr size_t kMaxBucketAt = 24;
constexpr size_t kHighMaskAt = 28;
constexpr size_t kLowMaskAt = 32;
constexpr size_t kOvflPointAt = 36;
constexpr size_t kFirstFreeAt = 40;
constexpr size_t kMapsAt = 44;
constexpr size_t kProcAt = 48;
constexpr size_t kSparesAt = 52;
constexpr uint32_t kMaxSplitPoints = 98;
constexpr size_t kMapBlocksAt = kSparesAt + 4 * kMaxSplitPoints;
constexpr uint32_t kMaxMaps = 1024;
constexpr uint32_t kMetaSize = 4544;
static_assert(pg::max_align(kMapBlocksAt + 4 * kMaxMaps) == kMetaSize);
// The number of bytes between the header and the special area.
constexpr uint32_t kMaxBitmapSize = pg::kBlockSize - pg::kPageHeaderSize - kOpaqueSize;

Result<std::byte*> opaque_of(const BlockRedo& redo) { return special_area(redo.page, kOpaqueSize); }

void clear_flag(std::byte* opaque, uint16_t flag) {
  store(opaque + kFlagsAt, static_cast<uint16_t>(load<uint16_t>(opaque + kFlagsAt) & ~flag));
}

std::byte* init_hash_page(MutableByteView page, uint32_t prev, uint32_t bucket, uint16_t flags) {
  pg::page_init(page, kOpaqueSize);
  std::byte* opaque = page.data() + pg::kBlockSize - kOpaqueSize;
  store(opaque + kPrevAt, prev);
  store(opaque + kNextAt, kNoBlock);
  store(opaque + kBucketAt, bucket);
  store(opaque + kFlagsAt, flags);
  store(opaque + kPageIdAt, kPageId);
  return opaque;
}

// Returns the page's HashMetaPageData after checking that the page is flagged as a metapage.
Result<std::byte*> meta_of(const BlockRedo& redo) {
  HELIUM_ASSIGN(const std::byte* const opaque, opaque_of(redo));
  if ((load<uint16_t>(opaque + kFlagsAt) & kMetaPage) == 0) return redo_error("page is not a metapage");
  return redo.page.data() + pg::kPageHeaderSize;
}

Result<uint32_t> block_u32(const BlockRedo& redo, size_t at) {
  if (redo.ref.data.size() < at + 4)
    return redo_error("block data is too short: {} bytes, expected at least {}", redo.ref.data.size(), at + 4);
  return load<uint32_t>(redo.ref.data.data() + at);
}

Status set_lsn_and_succeed(const BlockRedo& redo) {
  redo.set_lsn();
  return {};
}

// ---- Bucket allocation. Each splitpoint doubles the table. From the tenth on, it does so in four phases.

constexpr uint32_t kGroupsWithOnePhase = 10;
constexpr uint32_t kPhaseBits = 2;

uint32_t spare_index(uint32_t buckets) {
  const auto group = static_cast<uint32_t>(std::bit_width(buckets - 1));  // ceil(log2)
  if (group < kGroupsWithOnePhase) return group;
  return kGroupsWithOnePhase + ((group - kGroupsWithOnePhase) << kPhaseBits) +
         (((buckets - 1) >> (group - (kPhaseBits + 1))) & ((1u << kPhaseBits) - 1));
}

uint32_t total_buckets(uint32_t phase) {
  if (phase < kGroupsWithOnePhase) return 1u << phase;
  const uint32_t later_phases = phase - kGroupsWithOnePhase;
  const uint32_t half = 1u << (kGroupsWithOnePhase + (later_phases >> kPhaseBits) - 1);
  return half + (half >> kPhaseBits) * ((later_phases & ((1u << kPhaseBits) - 1)) + 1);
}

// Returns the initial number of buckets, at least two, for a tuple count divided by the fill factor.
uint32_t initial_buckets(double tuples_per_factor) {
  constexpr uint32_t kMaxBuckets = 0x40000000;
  if (tuples_per_factor <= 2.0) return 2;
  if (tuples_per_factor >= kMaxBuckets) return kMaxBuckets;
  return total_buckets(spare_index(static_cast<uint32_t>(tuples_per_factor)));
}

// ---- Records

// Initializes the metapage. The main data (xl_hash_init_meta_page) is the estimated tuple count (a double), the hash
// function's OID u32, and the fill factor u16.
Status redo_init_meta(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_will_init(true));
  HELIUM_TRY(redo.check_main_data_size(14));
  const double tuples = redo.main_field<double>(0);
  const auto fill_factor = redo.main_field<uint16_t>(12);
  if (fill_factor == 0 || std::isnan(tuples))
    return redo_error("cannot size a hash index for {} tuples at a fill factor of {}", tuples, fill_factor);
  const uint32_t buckets = initial_buckets(tuples / fill_factor);
  const uint32_t spare = spare_index(buckets);
  const uint32_t high_mask = std::bit_ceil(buckets + 1) - 1;
  constexpr auto kShift = static_cast<uint16_t>(std::bit_width(kMaxBitmapSize) - 1);

  init_hash_page(redo.page, kNoBlock, kNoBucket, kMetaPage);
  std::byte* meta = redo.page.data() + pg::kPageHeaderSize;
  store(meta + kMagicAt, uint32_t{0x6440640});
  store(meta + kVersionAt, uint32_t{4});
  store(meta + kFillFactorAt, fill_factor);
  store(meta + kPageSizeAt, static_cast<uint16_t>(kMaxBitmapSize));
  store(meta + kBitmapSizeAt, static_cast<uint16_t>(1u << kShift));
  store(meta + kBitmapShiftAt, static_cast<uint16_t>(kShift + 3));
  store(meta + kMaxBucketAt, buckets - 1);
  store(meta + kHighMaskAt, high_mask);
  store(meta + kLowMaskAt, high_mask >> 1);
  store(meta + kOvflPointAt, spare);
  store(meta + kProcAt, redo.main_field<uint32_t>(8));
  store(meta + kSparesAt + 4 * spare, uint32_t{1});
  pg::set_page_lower(redo.page, pg::kPageHeaderSize + kMetaSize);
  return set_lsn_and_succeed(redo);
}

Status init_bitmap(const BlockRedo& redo, uint16_t size) {
  HELIUM_TRY(redo.check_will_init(true));
  if (size > kMaxBitmapSize) return redo_error("bitmap is too large: {} bytes", size);
  init_hash_page(redo.page, kNoBlock, kNoBucket, kBitmapPage);
  std::memset(redo.page.data() + pg::kPageHeaderSize, 0xFF, size);
  pg::set_page_lower(redo.page, static_cast<uint16_t>(pg::kPageHeaderSize + size));
  return set_lsn_and_succeed(redo);
}

Status append_bitmap(std::byte* meta, uint32_t blkno) {
  const auto maps = load<uint32_t>(meta + kMapsAt);
  if (maps >= kMaxMaps) return redo_error("metapage is full: it already lists {} bitmaps", maps);
  store(meta + kMapBlocksAt + 4 * maps, blkno);
  store(meta + kMapsAt, maps + 1);
  return {};
}

// xl_hash_init_bitmap_page: bitmap size u16. Block 0: the bitmap, 1: the metapage.
Status redo_init_bitmap(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(2));
  if (redo.ref.id == 0) return init_bitmap(redo, redo.main_field<uint16_t>(0));
  HELIUM_ASSIGN(std::byte* const meta, meta_of(redo));
  HELIUM_TRY(append_bitmap(meta, load<uint32_t>(meta + kMaxBucketAt) + 2));  // The bitmap follows the buckets.
  return set_lsn_and_succeed(redo);
}

// Replays an insertion. The main data (xl_hash_insert) is the tuple's offset number u16. Block 0 is the page that
// receives the tuple, which is its block data. Block 1 is the metapage.
Status redo_insert(const BlockRedo& redo) {
  if (redo.ref.id == 1) {
    HELIUM_ASSIGN(std::byte* const meta, meta_of(redo));
    store(meta + kTuplesAt, load<double>(meta + kTuplesAt) + 1);
    return set_lsn_and_succeed(redo);
  }
  HELIUM_TRY(redo.check_main_data_size(2));
  HELIUM_TRY(opaque_of(redo));
  HELIUM_TRY(add_item(redo.page, redo.ref.data, redo.main_field<uint16_t>(0), AddMode::kIndex));
  return set_lsn_and_succeed(redo);
}

// Sets or clears one bit of a bitmap page. The block data holds the bit's number. The bitmap consists of 32-bit words.
Status set_bitmap_bit(const BlockRedo& redo, bool value) {
  HELIUM_ASSIGN(const uint32_t number, block_u32(redo, 0));
  HELIUM_TRY(opaque_of(redo));
  if (number / 8 >= kMaxBitmapSize) return redo_error("bit {} is outside of the bitmap page", number);
  std::byte& byte = redo.page[pg::kPageHeaderSize + number / 8];
  const auto mask = static_cast<std::byte>(1u << number % 8);
  byte = value ? byte | mask : byte & ~mask;
  return set_lsn_and_succeed(redo);
}

// Updates the metapage after an overflow page was added. `bit_found` means that a free overflow page was reused, so the
// count of allocated overflow pages (hashm_spares) does not change.
Status add_overflow_to_meta(const BlockRedo& redo, bool bit_found) {
  HELIUM_ASSIGN(std::byte* const meta, meta_of(redo));
  HELIUM_ASSIGN(const uint32_t first_free, block_u32(redo, 0));
  store(meta + kFirstFreeAt, first_free);
  if (!bit_found) {
    const auto point = load<uint32_t>(meta + kOvflPointAt);
    if (point >= kMaxSplitPoints) return redo_error("splitpoint {} is out of range", point);
    uint32_t added = 1;
    if (const pg::BlockRef* new_bitmap = redo.record.block(3)) {
      HELIUM_TRY(append_bitmap(meta, new_bitmap->blkno));
      added = 2;
    }
    store(meta + kSparesAt + 4 * point, load<uint32_t>(meta + kSparesAt + 4 * point) + added);
  }
  return set_lsn_and_succeed(redo);
}

// Replays the addition of an overflow page. The main data (xl_hash_add_ovfl_page) is the bitmap size u16 and a u8 flag
// that a free page was reused. Block 0 is the new page (data: its bucket number), 1 the page before it, 2 the bitmap
// page (data: the number of the bit to set), 3 a new bitmap page, and 4 the metapage (data: the first free bit).
Status redo_add_overflow(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(3));
  switch (redo.ref.id) {
    case 0: {
      HELIUM_TRY(redo.check_will_init(true));
      HELIUM_ASSIGN(const uint32_t bucket, block_u32(redo, 0));
      const pg::BlockRef* left = redo.record.block(1);
      if (left == nullptr) return redo_error("block reference 1 is missing");
      init_hash_page(redo.page, left->blkno, bucket, kOverflowPage);
      return set_lsn_and_succeed(redo);
    }
    case 1: {
      HELIUM_ASSIGN(std::byte* const opaque, opaque_of(redo));
      const pg::BlockRef* right = redo.record.block(0);
      if (right == nullptr) return redo_error("block reference 0 is missing");
      store(opaque + kNextAt, right->blkno);
      return set_lsn_and_succeed(redo);
    }
    case 2: return set_bitmap_bit(redo, true);
    case 3: return init_bitmap(redo, redo.main_field<uint16_t>(0));
    default: return add_overflow_to_meta(redo, redo.main_field<uint8_t>(2) != 0);
  }
}

// Updates the old bucket's page at the start of a bucket split. The main data (xl_hash_split_allocate_page) is the new
// bucket number u32, the old and the new bucket's page flags (u16 each), and record flags u8. Block 0 is the old
// bucket, 1 the new bucket, and 2 the metapage. Depending on the record flags, the metapage's block data holds the low
// and high mask, and a splitpoint with its hashm_spares value (u32 each).
Status set_old_bucket(const BlockRedo& redo) {
  HELIUM_ASSIGN(std::byte* const opaque, opaque_of(redo));
  store(opaque + kFlagsAt, redo.main_field<uint16_t>(4));
  store(opaque + kPrevAt, redo.main_field<uint32_t>(0));
  return set_lsn_and_succeed(redo);
}
Status redo_split_allocate(const BlockRedo& redo) {
  constexpr uint8_t kUpdateMasks = 0x01;
  constexpr uint8_t kUpdateSplitPoint = 0x02;
  HELIUM_TRY(redo.check_main_data_size(9));
  if (redo.ref.id == 0) return set_old_bucket(redo);
  const auto new_bucket = redo.main_field<uint32_t>(0);
  if (redo.ref.id == 1) {
    HELIUM_TRY(redo.check_will_init(true));
    init_hash_page(redo.page, new_bucket, new_bucket, redo.main_field<uint16_t>(6));
    return set_lsn_and_succeed(redo);
  }
  HELIUM_ASSIGN(std::byte* const meta, meta_of(redo));
  store(meta + kMaxBucketAt, new_bucket);
  const auto flags = redo.main_field<uint8_t>(8);
  size_t at = 0;
  if (flags & kUpdateMasks) {
    HELIUM_ASSIGN(const uint32_t low_mask, block_u32(redo, at));
    HELIUM_ASSIGN(const uint32_t high_mask, block_u32(redo, at + 4));
    store(meta + kLowMaskAt, low_mask);
    store(meta + kHighMaskAt, high_mask);
    at += 8;
  }
  if (flags & kUpdateSplitPoint) {
    HELIUM_ASSIGN(const uint32_t point, block_u32(redo, at));
    HELIUM_ASSIGN(const uint32_t spares, block_u32(redo, at + 4));
    if (point >= kMaxSplitPoints) return redo_error("splitpoint {} is out of range", point);
    store(meta + kSparesAt + 4 * point, spares);
    store(meta + kOvflPointAt, point);
  }
  return set_lsn_and_succeed(redo);
}

// xl_hash_split_complete: flags of the old and new bucket, u16 each. Block 0 is the old bucket, 1 the new one.
Status redo_split_complete(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(4));
  HELIUM_ASSIGN(std::byte* const opaque, opaque_of(redo));
  store(opaque + kFlagsAt, redo.main_field<uint16_t>(redo.ref.id == 0 ? 0 : 2));
  return set_lsn_and_succeed(redo);
}

// Adds the tuples that were moved to this page. Block data: an offset number u16 for each of `count` tuples, then the
// tuples, aligned.
Status add_moved_tuples(const BlockRedo& redo, uint32_t count) {
  HELIUM_TRY(opaque_of(redo));
  if (count == 0) return {};
  if (redo.ref.data.size() < 2 * count)
    return redo_error("{} offset numbers do not fit in {} bytes of record data", count, redo.ref.data.size());
  ByteView tuples = redo.ref.data.subspan(2 * count);
  for (uint32_t i = 0; i < count; ++i) {
    HELIUM_ASSIGN(const ByteView tuple, index_tuple_at(tuples));
    const size_t size = pg::max_align(static_cast<uint32_t>(tuple.size()));
    if (size > tuples.size()) return redo_error("tuple {} of {} is truncated", i + 1, count);
    HELIUM_TRY(add_item(redo.page, tuples.first(size), load<uint16_t>(redo.ref.data.data() + 2 * i), AddMode::kIndex));
    tuples = tuples.subspan(size);
  }
  if (!tuples.empty()) return redo_error("block data has {} tuples followed by {} extra bytes", count, tuples.size());
  return {};
}

// Deletes the items whose offset numbers (u16 each) are in the block data.
Status delete_logged_offsets(const BlockRedo& redo) {
  HELIUM_TRY(opaque_of(redo));
  return delete_index_items(redo.page, redo.ref.data.first(redo.ref.data.size() / 2 * 2));
}

// xl_hash_move_page_contents: tuple count u16, and a u8 flag that the target is the primary bucket page. Block 0 is the
// primary bucket page (only locked), 1 the target, and 2 the page from which the tuples are removed.
Status redo_move(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(3));
  if (redo.ref.id == 0) return {};
  if (redo.ref.id == 1)
    HELIUM_TRY(add_moved_tuples(redo, redo.main_field<uint16_t>(0)));
  else
    HELIUM_TRY(delete_logged_offsets(redo));
  return set_lsn_and_succeed(redo);
}

// xl_hash_squeeze_page: prev u32, next u32, tuple count u16, and two u8 flags: the target is the primary bucket page,
// and the target precedes the freed page. Blocks:
//   0  the primary bucket page (only locked)    4  the page after the freed page
//   1  the target                               5  the bitmap (data: bit)
//   2  the freed page                           6  the metapage (data: first free bit)
//   3  the page before the freed page
Status redo_squeeze(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(12));
  const auto prev = redo.main_field<uint32_t>(0);
  const auto next = redo.main_field<uint32_t>(4);
  const uint32_t count = redo.main_field<uint16_t>(8);
  const bool target_is_prev = redo.main_field<uint8_t>(11) != 0;
  const auto set_link = [&redo](size_t at, uint32_t blkno) -> Status {
    HELIUM_ASSIGN(std::byte* const opaque, opaque_of(redo));
    store(opaque + at, blkno);
    return set_lsn_and_succeed(redo);
  };
  switch (redo.ref.id) {
    case 0: return {};
    case 1:
      HELIUM_TRY(add_moved_tuples(redo, count));
      if (target_is_prev) return set_link(kNextAt, next);
      // If no tuples moved, PostgreSQL 17 and later register this block only to lock it, and leave its LSN unchanged.
      if (count == 0 && redo.context.pg_version >= 17) return {};
      return set_lsn_and_succeed(redo);
    case 2: init_hash_page(redo.page, kNoBlock, kNoBucket, kUnusedPage); return set_lsn_and_succeed(redo);
    case 3: return target_is_prev ? Status{} : set_link(kNextAt, next);
    case 4: return set_link(kPrevAt, prev);
    case 5: return set_bitmap_bit(redo, false);
    default: {
      HELIUM_ASSIGN(std::byte* const meta, meta_of(redo));
      HELIUM_ASSIGN(const uint32_t first_free, block_u32(redo, 0));
      store(meta + kFirstFreeAt, first_free);
      return set_lsn_and_succeed(redo);
    }
  }
}

// xl_hash_delete: clear_dead_marking u8, is_primary_bucket_page u8. Block 0 is the primary bucket page (only locked).
// Block 1 is the page to delete from.
Status redo_delete(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(2));
  if (redo.ref.id == 0) return {};
  HELIUM_TRY(delete_logged_offsets(redo));
  HELIUM_ASSIGN(std::byte* const opaque, opaque_of(redo));
  if (redo.main_field<uint8_t>(0) != 0) clear_flag(opaque, kHasDeadTuples);
  return set_lsn_and_succeed(redo);
}

Status redo_split_cleanup(const BlockRedo& redo) {
  HELIUM_ASSIGN(std::byte* const opaque, opaque_of(redo));
  clear_flag(opaque, kNeedsSplitCleanup);
  return set_lsn_and_succeed(redo);
}

// Sets the tuple count in the metapage. The main data (xl_hash_update_meta_page) is the new count, as a double.
Status redo_update_meta(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(8));
  HELIUM_ASSIGN(std::byte* const meta, meta_of(redo));
  store(meta + kTuplesAt, redo.main_field<double>(0));
  return set_lsn_and_succeed(redo);
}

// Replays the removal of dead tuples from one page. The main data (xl_hash_vacuum_one_page) is an xid u32, the tuple
// count (i32, or since PostgreSQL 16 a u16 and a flag), and the tuples' u16 offset numbers. Block 0 is the page, and
// block 1 is the metapage.
Status redo_vacuum_one_page(const BlockRedo& redo) {
  constexpr size_t kOffsetsAt = 8;
  HELIUM_TRY(redo.check_main_data_size(kOffsetsAt));
  const uint32_t count = redo.context.pg_version >= 16 ? redo.main_field<uint16_t>(4) : redo.main_field<uint32_t>(4);
  const ByteView offsets = redo.record.main_data.subspan(kOffsetsAt);
  if (count > kMaxItemIds) return redo_error("record has too many offset numbers: {}", count);
  if (redo.ref.id == 1) {
    HELIUM_ASSIGN(std::byte* const meta, meta_of(redo));
    store(meta + kTuplesAt, load<double>(meta + kTuplesAt) - count);
    return set_lsn_and_succeed(redo);
  }
  HELIUM_ASSIGN(std::byte* const opaque, opaque_of(redo));
  if (!offsets.empty()) {
    if (offsets.size() < 2 * count)
      return redo_error("{} offset numbers do not fit in {} bytes of record data", count, offsets.size());
    HELIUM_TRY(delete_index_items(redo.page, offsets.first(2 * count)));
  }
  clear_flag(opaque, kHasDeadTuples);
  return set_lsn_and_succeed(redo);
}

uint8_t block_count(uint8_t op) {
  switch (op) {
    case kInitBitmapPage:
    case kInsert:
    case kSplitComplete:
    case kDelete:
    case kVacuumOnePage: return 2;
    case kSplitAllocatePage:
    case kMovePageContents: return 3;
    case kAddOvflPage: return 5;
    case kSqueezePage: return 7;
    default: return 1;
  }
}

}  // namespace

Status redo_hash(const BlockRedo& redo) {
  const uint8_t op = redo.record.op();
  if (redo.ref.id >= block_count(op)) return redo_error("unexpected block reference {}", redo.ref.id);
  switch (op) {
    case kInitMetaPage: return redo_init_meta(redo);
    case kInitBitmapPage: return redo_init_bitmap(redo);
    case kInsert: return redo_insert(redo);
    case kAddOvflPage: return redo_add_overflow(redo);
    case kSplitAllocatePage: return redo_split_allocate(redo);
    case kSplitPage: return redo_error("split record has no full-page image");
    case kSplitComplete: return redo_split_complete(redo);
    case kMovePageContents: return redo_move(redo);
    case kSqueezePage: return redo_squeeze(redo);
    case kDelete: return redo_delete(redo);
    case kSplitCleanup: return redo_split_cleanup(redo);
    case kUpdateMetaPage: return redo_update_meta(redo);
    case kVacuumOnePage: return redo_vacuum_one_page(redo);
    default: return redo_error("unknown record type");
  }
}

// Updates the bucket flags after an image was restored, because the image was taken before they changed.
Status finish_hash_image(const BlockRedo& redo) {
  const uint8_t op = redo.record.op();
  if (op == kSplitAllocatePage && redo.ref.id == 0) {
    HELIUM_TRY(redo.check_main_data_size(9));
    return set_old_bucket(redo);
  }
  if (op == kSplitComplete && redo.ref.id <= 1) return redo_split_complete(redo);
  return {};
}

}  // namespace helium::redo
