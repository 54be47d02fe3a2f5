// Redo of RM_GIN_ID: the entry tree (index tuples), posting trees (compressed lists of heap TIDs, and on their inner
// pages posting items), the pending list and the metapage, which is always rebuilt whole.
// Source: PostgreSQL 15 ginxlog.c, ginxlog.h, ginblock.h; the same in 14 to 18.

#include <algorithm>
#include <cstring>

#include "common/redo/index/gin_posting.h"
#include "common/redo/index/index_tuple.h"
#include "common/redo/rmgr_redo.h"

namespace helium::redo {

namespace {

constexpr uint8_t kCreatePostingTree = 0x10;
constexpr uint8_t kInsert = 0x20;
constexpr uint8_t kSplit = 0x30;
constexpr uint8_t kVacuumPage = 0x40;
constexpr uint8_t kDeletePage = 0x50;
constexpr uint8_t kUpdateMetaPage = 0x60;
constexpr uint8_t kInsertListPage = 0x70;
constexpr uint8_t kDeleteListPages = 0x80;
constexpr uint8_t kVacuumDataLeafPage = 0x90;

// Special area, 8 bytes: right link u32, number of posting items (or of heap tuples on a list page) u16, flags u16.
constexpr uint32_t kOpaqueSize = 8;
constexpr uint16_t kData = 0x0001;
constexpr uint16_t kLeaf = 0x0002;
constexpr uint16_t kDeleted = 0x0004;
constexpr uint16_t kMeta = 0x0008;
constexpr uint16_t kList = 0x0010;
constexpr uint16_t kListFullRow = 0x0020;
constexpr uint16_t kIncompleteSplit = 0x0040;
constexpr uint16_t kCompressed = 0x0080;

constexpr uint32_t kMetaSize = 56;  // GinMetaPageData
// On a data page, the header is followed by the right bound (6 bytes, aligned up) and then by lists or posting items.
constexpr uint32_t kDataAt = pg::kPageHeaderSize + 8;
constexpr uint32_t kMaxDataSize = pg::kBlockSize - kDataAt - kOpaqueSize;
// The size of an entry on an inner page of a posting tree: the child's block number (high u16, low u16) and a TID as
// the key.
constexpr uint32_t kPostingItemSize = 10;

class Opaque {
 public:
  explicit Opaque(std::byte* at) : at_(at) {}
  uint16_t maxoff() const { return load<uint16_t>(at_ + 4); }
  uint16_t flags() const { return load<uint16_t>(at_ + 6); }
  bool has(uint16_t bits) const { return (flags() & bits) == bits; }
  void set_right_link(uint32_t v) { store(at_, v); }
  void set_maxoff(uint16_t v) { store(at_ + 4, v); }
  void set_flags(uint16_t v) { store(at_ + 6, v); }
  void clear_flags(uint16_t bits) { set_flags(flags() & static_cast<uint16_t>(~bits)); }

 private:
  std::byte* at_;
};

Result<Opaque> opaque_of(const BlockRedo& redo) {
  HELIUM_ASSIGN(std::byte* const at, special_area(redo.page, kOpaqueSize));
  return Opaque(at);
}
// Returns the special area after checking that the page has all flags in `with` and none in `without`.
Result<Opaque> opaque_of(const BlockRedo& redo, uint16_t with, uint16_t without) {
  HELIUM_ASSIGN(const Opaque opaque, opaque_of(redo));
  if (!opaque.has(with) || (opaque.flags() & without) != 0)
    return redo_error("unexpected page flags {:#x}, expected {:#x} to be set and {:#x} to be clear", opaque.flags(),
                      with, without);
  return opaque;
}

Opaque init_gin_page(MutableByteView page, uint16_t flags) {
  pg::page_init(page, kOpaqueSize);
  Opaque opaque(page.data() + pg::kBlockSize - kOpaqueSize);
  opaque.set_right_link(kNoBlock);
  opaque.set_flags(flags);
  return opaque;
}

void set_data_size(MutableByteView page, size_t size) {
  pg::set_page_lower(page, static_cast<uint16_t>(kDataAt + size));
}

Status set_lsn_and_succeed(const BlockRedo& redo) {
  redo.set_lsn();
  return {};
}

// Rebuilds the metapage from the GinMetaPageData at offset `at` of the main data.
Status restore_meta(const BlockRedo& redo, size_t at) {
  HELIUM_TRY(redo.check_will_init(true));
  HELIUM_TRY(redo.check_main_data_size(at + kMetaSize));
  init_gin_page(redo.page, kMeta);
  std::memcpy(redo.page.data() + pg::kPageHeaderSize, redo.record.main_data.data() + at, kMetaSize);
  pg::set_page_lower(redo.page, pg::kPageHeaderSize + kMetaSize);
  return set_lsn_and_succeed(redo);
}

// Clears the incomplete-split flag of a left child whose right sibling now has a downlink.
Status clear_incomplete_split(const BlockRedo& redo) {
  HELIUM_ASSIGN(Opaque opaque, opaque_of(redo));
  opaque.clear_flags(kIncompleteSplit);
  return set_lsn_and_succeed(redo);
}

// Replays the creation of a posting tree. The main data (ginxlogCreatePostingTree) is a u32 size, followed by that many
// bytes of compressed posting lists.
Status redo_create_posting_tree(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_will_init(true));
  HELIUM_TRY(redo.check_main_data_size(4));
  const auto size = redo.main_field<uint32_t>(0);
  if (size > kMaxDataSize || redo.record.main_data.size() - 4 < size)
    return redo_error("invalid posting list size of {} bytes in a record with {} bytes of main data", size,
                      redo.record.main_data.size());
  init_gin_page(redo.page, kData | kLeaf | kCompressed);
  std::ranges::copy(redo.record.main_data.subspan(4, size), redo.page.begin() + kDataAt);
  set_data_size(redo.page, size);
  return set_lsn_and_succeed(redo);
}

// ---- Posting tree leaves

// Concatenates posting lists, up to the capacity of a page.
class ListWriter {
 public:
  Status append(ByteView list) {
    if (list.size() > kMaxDataSize - size_)
      return redo_error("posting lists of {} bytes do not fit on the page", size_ + list.size());
    std::ranges::copy(list, bytes_.begin() + size_);
    size_ += static_cast<uint32_t>(list.size());
    return {};
  }
  ByteView view() const { return ByteView(bytes_).first(size_); }

 private:
  std::array<std::byte, kMaxDataSize> bytes_;
  uint32_t size_ = 0;
};

// Converts a leaf from the format before PostgreSQL 9.4, which holds uncompressed TIDs.
Status compress_leaf(const BlockRedo& redo, Opaque opaque) {
  const uint32_t count = opaque.maxoff();
  if (count > kMaxDataSize / kTidSize) return redo_error("page has too many heap TIDs: {}", count);
  size_t size = 0;
  if (count > 0) {
    HELIUM_ASSIGN(const TidNumbers tids, decode_gin_tids(redo.page.subspan(kDataAt, count * kTidSize)));
    HELIUM_ASSIGN(const Bytes list, encode_gin_list(tids));
    size = list.size();
    if (size > kMaxDataSize) return redo_error("posting lists of {} bytes do not fit on the page", size);
    std::ranges::copy(list, redo.page.begin() + kDataAt);
  }
  set_data_size(redo.page, size);
  opaque.set_flags(opaque.flags() | kCompressed);
  opaque.set_maxoff(0);
  return {};
}

// ginxlogRecompressDataLeaf: action count u16, then for each action: list number u8, action type u8, and its data. The
// data is a list for insert and replace, and a u16 count plus TIDs for add items. Other lists stay unchanged.
Status recompress_leaf(const BlockRedo& redo) {
  enum : uint8_t { kDelete = 1, kInsertList = 2, kReplace = 3, kAddItems = 4 };
  HELIUM_ASSIGN(const Opaque opaque, opaque_of(redo, kData | kLeaf, kDeleted));
  if (!opaque.has(kCompressed)) HELIUM_TRY(compress_leaf(redo, opaque));
  if (pg::page_lower(redo.page) < kDataAt)
    return redo_error("corrupted page pointers: lower {}", pg::page_lower(redo.page));
  ByteView old = redo.page.subspan(kDataAt, pg::page_lower(redo.page) - kDataAt);
  ListWriter lists;
  ByteReader record(redo.ref.data);
  const uint32_t actions = record.u16();
  uint32_t number = 0;
  for (uint32_t i = 0; i < actions; ++i) {
    const uint32_t target_list = record.u8();
    const uint8_t action = record.u8();
    if (record.failed() || target_list < number)
      return redo_error("action {} of {}, on posting list {}, is truncated or out of order", i + 1, actions,
                        target_list);
    for (; number < target_list; ++number) {
      HELIUM_ASSIGN(const ByteView list, gin_list_at(old));
      HELIUM_TRY(lists.append(list));
      old = old.subspan(list.size());
    }
    if (action == kInsertList) {
      HELIUM_ASSIGN(const ByteView list, gin_list_at(redo.ref.data.last(record.remaining())));
      record.raw(list.size());
      HELIUM_TRY(lists.append(list));
      continue;
    }
    HELIUM_ASSIGN(const ByteView replaced, gin_list_at(old));
    old = old.subspan(replaced.size());
    ++number;
    if (action == kReplace) {
      HELIUM_ASSIGN(const ByteView list, gin_list_at(redo.ref.data.last(record.remaining())));
      record.raw(list.size());
      HELIUM_TRY(lists.append(list));
    } else if (action == kAddItems) {
      const ByteView items = record.raw(size_t{record.u16()} * kTidSize);
      if (record.failed()) return redo_error("posting list action {} of {} is truncated", i + 1, actions);
      HELIUM_ASSIGN(const TidNumbers old_tids, decode_gin_list(replaced));
      HELIUM_ASSIGN(const TidNumbers new_tids, decode_gin_tids(items));
      HELIUM_ASSIGN(const Bytes list, encode_gin_list(merge_gin_tids(new_tids, old_tids)));
      HELIUM_TRY(lists.append(list));
    } else if (action != kDelete) {
      return redo_error("unknown action {} on posting list {}", action, target_list);
    }
  }
  if (record.failed()) return redo_error("block data is too short: {} bytes", redo.ref.data.size());
  HELIUM_TRY(lists.append(old));
  std::ranges::copy(lists.view(), redo.page.begin() + kDataAt);
  set_data_size(redo.page, lists.view().size());
  return set_lsn_and_succeed(redo);
}

// ---- Posting tree inner pages

// Returns the address of posting item `number`, which may be one past the last item.
std::byte* posting_item(MutableByteView page, uint32_t number) {
  return page.data() + kDataAt + (number - 1) * kPostingItemSize;
}

Result<Opaque> inner_data_page(const BlockRedo& redo, uint32_t number) {
  HELIUM_ASSIGN(const Opaque opaque, opaque_of(redo, kData, kLeaf));
  if (number == 0 || number > opaque.maxoff() || opaque.maxoff() * kPostingItemSize > kMaxDataSize)
    return redo_error("invalid posting item {} of {}", number, opaque.maxoff());
  return opaque;
}

// ginxlogInsertDataInternal: offset number u16, posting item. The item previously at that offset is redirected to the
// right sibling.
Status insert_posting_item(const BlockRedo& redo, uint32_t right_child) {
  if (redo.ref.data.size() < 2 + kPostingItemSize)
    return redo_error("block data is too short: {} bytes", redo.ref.data.size());
  const uint32_t number = load<uint16_t>(redo.ref.data.data());
  HELIUM_ASSIGN(Opaque opaque, inner_data_page(redo, number));
  const uint32_t count = opaque.maxoff();
  if ((count + 1) * kPostingItemSize > kMaxDataSize)
    return redo_error("not enough free space on the page for posting item {}", count + 1);
  std::byte* at = posting_item(redo.page, number);
  set_tid_blkno(at, right_child);
  std::memmove(at + kPostingItemSize, at, (count - number + 1) * kPostingItemSize);
  std::memcpy(at, redo.ref.data.data() + 2, kPostingItemSize);
  opaque.set_maxoff(static_cast<uint16_t>(count + 1));
  set_data_size(redo.page, (count + 1) * kPostingItemSize);
  return set_lsn_and_succeed(redo);
}

Status delete_posting_item(const BlockRedo& redo, uint32_t number) {
  HELIUM_ASSIGN(Opaque opaque, inner_data_page(redo, number));
  const uint32_t count = opaque.maxoff();
  std::byte* at = posting_item(redo.page, number);
  std::memmove(at, at + kPostingItemSize, (count - number) * kPostingItemSize);
  opaque.set_maxoff(static_cast<uint16_t>(count - 1));
  set_data_size(redo.page, (count - 1) * kPostingItemSize);
  return set_lsn_and_succeed(redo);
}

// ---- Inserts

// ginxlogInsertEntry: offset number u16, isDelete u8 (delete the old tuple first), padding, index tuple.
Status insert_entry(const BlockRedo& redo, bool leaf, uint32_t right_child) {
  constexpr size_t kTupleAt = 4;
  if (redo.ref.data.size() < kTupleAt) return redo_error("block data is too short: {} bytes", redo.ref.data.size());
  HELIUM_TRY(opaque_of(redo, leaf ? kLeaf : 0, leaf ? kData : kData | kLeaf));
  const auto number = load<uint16_t>(redo.ref.data.data());
  if (!leaf) {
    HELIUM_ASSIGN(const MutableByteView old, get_item(redo.page, number));
    if (old.size() < kIndexTupleHeader) return redo_error("invalid index tuple size of {} bytes", old.size());
    set_tid(old.data(), right_child, 0);
  }
  if (load<uint8_t>(redo.ref.data.data() + 2) != 0) HELIUM_TRY(delete_index_item(redo.page, number));
  HELIUM_ASSIGN(const ByteView tuple, index_tuple_at(redo.ref.data.subspan(kTupleAt)));
  HELIUM_TRY(add_item(redo.page, tuple, number, AddMode::kIndex));
  return set_lsn_and_succeed(redo);
}

// ginxlogInsert: flags u16, and on inner pages the left and right child (high u16, low u16 each). Block 0 is the page,
// with the inserted item as data. Block 1 is the left child.
Status redo_insert(const BlockRedo& redo) {
  constexpr uint16_t kIsData = 0x01;
  constexpr uint16_t kIsLeaf = 0x02;
  HELIUM_TRY(redo.check_main_data_size(2));
  const auto flags = redo.main_field<uint16_t>(0);
  const bool leaf = (flags & kIsLeaf) != 0;
  if (redo.ref.id == 1)
    return leaf ? Status(redo_error("insertion into a leaf page references a child page"))
                : clear_incomplete_split(redo);
  uint32_t right_child = kNoBlock;
  if (!leaf) {
    HELIUM_TRY(redo.check_main_data_size(10));
    right_child = tid_blkno(redo.record.main_data.data() + 6);
  }
  if ((flags & kIsData) == 0) return insert_entry(redo, leaf, right_child);
  return leaf ? recompress_leaf(redo) : insert_posting_item(redo, right_child);
}

// All pages of a split are logged as images, except the left child whose earlier split this record completes.
Status redo_split(const BlockRedo& redo) {
  if (redo.ref.id != 3) return redo_error("split record has no full-page image");
  return clear_incomplete_split(redo);
}

// Replays the deletion of a posting tree page. The main data (ginxlogDeletePage) is the downlink's offset number in the
// parent u16, padding, right link u32, xid u32. Block 0 is the deleted page, 1 its parent, and 2 its left sibling.
Status redo_delete_page(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(12));
  if (redo.ref.id == 1) return delete_posting_item(redo, redo.main_field<uint16_t>(0));
  HELIUM_ASSIGN(Opaque opaque, opaque_of(redo, kData, 0));
  if (redo.ref.id == 2) {
    opaque.set_right_link(redo.main_field<uint32_t>(4));
  } else {
    opaque.set_flags(opaque.flags() | kDeleted);
    pg::set_page_prune_xid(redo.page,
                           redo.main_field<uint32_t>(8));  // GIN stores the xid that controls page reuse here.
  }
  return set_lsn_and_succeed(redo);
}

// ---- Pending list

// Appends `count` index tuples from the block data after the page's existing items.
Status append_tuples(const BlockRedo& redo, uint32_t count) {
  ByteView data = redo.ref.data;
  for (uint32_t i = 0; i < count; ++i) {
    HELIUM_ASSIGN(const ByteView tuple, take_index_tuple(data));
    HELIUM_TRY(add_item(redo.page, tuple, static_cast<uint16_t>(pg::page_item_count(redo.page) + 1), AddMode::kIndex));
  }
  if (!data.empty()) return redo_error("block data has {} tuples followed by {} extra bytes", count, data.size());
  return {};
}

// ginxlogUpdateMeta: relation (12 bytes), padding, GinMetaPageData at 16, previous tail u32, new right link u32, tuple
// count i32. Block 0 is the metapage. Block 1 is the tail page, which receives either tuples or a right sibling.
Status redo_update_meta(const BlockRedo& redo) {
  constexpr size_t kMetaAt = 16;
  if (redo.ref.id == 0) return restore_meta(redo, kMetaAt);
  HELIUM_TRY(redo.check_main_data_size(84));
  HELIUM_ASSIGN(Opaque opaque, opaque_of(redo, kList, 0));
  if (const auto count = redo.main_field<int32_t>(80); count > 0) {
    HELIUM_TRY(append_tuples(redo, static_cast<uint32_t>(count)));
    opaque.set_maxoff(static_cast<uint16_t>(opaque.maxoff() + 1));
  } else if (redo.main_field<uint32_t>(72) != kNoBlock) {
    opaque.set_right_link(redo.main_field<uint32_t>(76));
  } else {
    return {};
  }
  return set_lsn_and_succeed(redo);
}

// Replays the creation of a pending list page. The main data (ginxlogInsertListPage) is the right link u32 and the
// tuple count i32. The block data holds the tuples.
Status redo_insert_list_page(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_will_init(true));
  HELIUM_TRY(redo.check_main_data_size(8));
  const auto right_link = redo.main_field<uint32_t>(0);
  const auto count = redo.main_field<int32_t>(4);
  const bool tail = right_link == kNoBlock;
  Opaque opaque = init_gin_page(redo.page, tail ? kList | kListFullRow : kList);
  opaque.set_right_link(right_link);
  opaque.set_maxoff(tail ? 1 : 0);
  HELIUM_TRY(append_tuples(redo, static_cast<uint32_t>(std::max(count, 0))));
  return set_lsn_and_succeed(redo);
}

// Replays the deletion of pending list pages. The main data (ginxlogDeleteListPages) is a GinMetaPageData and the page
// count i32. Block 0 is the metapage, and the other blocks are the deleted pages.
Status redo_delete_list_pages(const BlockRedo& redo) {
  if (redo.ref.id == 0) return restore_meta(redo, 0);
  HELIUM_TRY(redo.check_will_init(true));
  init_gin_page(redo.page, kDeleted);
  return set_lsn_and_succeed(redo);
}

uint8_t block_count(uint8_t op) {
  switch (op) {
    case kInsert:
    case kUpdateMetaPage: return 2;
    case kDeletePage: return 3;
    case kSplit: return 4;
    case kDeleteListPages: return UINT8_MAX;
    default: return 1;
  }
}

}  // namespace

Status redo_gin(const BlockRedo& redo) {
  const uint8_t op = redo.record.op();
  if (redo.ref.id >= block_count(op)) return redo_error("unexpected block reference {}", redo.ref.id);
  switch (op) {
    case kCreatePostingTree: return redo_create_posting_tree(redo);
    case kInsert: return redo_insert(redo);
    case kSplit: return redo_split(redo);
    case kVacuumPage: return redo_error("vacuum record has no full-page image");
    case kVacuumDataLeafPage: return recompress_leaf(redo);
    case kDeletePage: return redo_delete_page(redo);
    case kUpdateMetaPage: return redo_update_meta(redo);
    case kInsertListPage: return redo_insert_list_page(redo);
    case kDeleteListPages: return redo_delete_list_pages(redo);
    default: return redo_error("unknown record type");
  }
}

}  // namespace helium::redo
