// Redo of RM_BTREE_ID. Source: PostgreSQL 15 nbtxlog.c, nbtxlog.h. Versions 14 to 18 write the same layouts, except for
// fields that only hot standby reads.

#include <cstring>

#include "common/redo/index/btree_posting.h"
#include "common/redo/rmgr_redo.h"

namespace helium::redo {

namespace {

constexpr uint8_t kInsertLeaf = 0x00;
constexpr uint8_t kInsertUpper = 0x10;
constexpr uint8_t kInsertMeta = 0x20;
constexpr uint8_t kSplitL = 0x30;
constexpr uint8_t kSplitR = 0x40;
constexpr uint8_t kInsertPost = 0x50;
constexpr uint8_t kDedup = 0x60;
constexpr uint8_t kDelete = 0x70;
constexpr uint8_t kUnlinkPage = 0x80;
constexpr uint8_t kUnlinkPageMeta = 0x90;
constexpr uint8_t kNewroot = 0xA0;
constexpr uint8_t kMarkPageHalfdead = 0xB0;
constexpr uint8_t kVacuum = 0xC0;
constexpr uint8_t kMetaCleanup = 0xE0;

// The role of a page in a record. The block id of a role differs between record types.
enum class Role : uint8_t { kNone, kMeta, kChild, kMain, kRight, kFarRight, kParent, kLeft, kLeaf };

Role role_of(uint8_t op, uint8_t id) {
  const auto pick = [id](std::initializer_list<Role> roles) {
    return id < roles.size() ? roles.begin()[id] : Role::kNone;
  };
  switch (op) {
    case kInsertLeaf:
    case kInsertPost:
    case kDedup:
    case kDelete:
    case kVacuum: return pick({Role::kMain});
    case kInsertUpper: return pick({Role::kMain, Role::kChild});
    case kInsertMeta: return pick({Role::kMain, Role::kChild, Role::kMeta});
    case kSplitL:
    case kSplitR: return pick({Role::kMain, Role::kRight, Role::kFarRight, Role::kChild});
    case kUnlinkPage: return pick({Role::kMain, Role::kLeft, Role::kRight, Role::kLeaf});
    case kUnlinkPageMeta: return pick({Role::kMain, Role::kLeft, Role::kRight, Role::kLeaf, Role::kMeta});
    case kNewroot: return pick({Role::kMain, Role::kChild, Role::kMeta});
    case kMarkPageHalfdead: return pick({Role::kMain, Role::kParent});
    case kMetaCleanup: return pick({Role::kMeta});
    default: return Role::kNone;
  }
}

// Adds tuples that were copied from the upper part of a page, so the page's last item comes first in `data`.
Status restore_items(MutableByteView page, ByteView data) {
  std::array<ByteView, kMaxItemIds> items;
  uint32_t count = 0;
  while (!data.empty()) {
    HELIUM_ASSIGN(const ByteView tuple, index_tuple_at(data));
    const size_t size = pg::max_align(static_cast<uint32_t>(tuple.size()));
    if (size > data.size() || count == kMaxItemIds)
      return redo_error("invalid index tuples in the last {} bytes of block data", data.size());
    items[count++] = data.first(size);
    data = data.subspan(size);
  }
  for (uint32_t i = count; i-- > 0;)
    HELIUM_TRY(add_item(page, items[i], static_cast<uint16_t>(count - i), AddMode::kIndex));
  return {};
}

// Rebuilds the metapage from the xl_btree_metadata in the block data: version, root, level, fastroot, fastlevel and
// num_delpages (u32 each), allequalimage u8.
Status restore_meta(const BlockRedo& redo) {
  constexpr uint32_t kMagic = 0x053162;
  constexpr size_t kMetadataSize = 25;
  constexpr uint32_t kMetaSize = 48;  // BTMetaPageData
  HELIUM_TRY(redo.check_will_init(true));
  if (redo.ref.data.size() < kMetadataSize)
    return redo_error("btree metadata is too short: {} bytes", redo.ref.data.size());
  const std::byte* from = redo.ref.data.data();
  BtreeOpaque opaque = init_btree_page(redo.page);
  std::byte* meta = redo.page.data() + pg::kPageHeaderSize;
  store(meta, kMagic);
  std::memcpy(meta + 4, from, 24);
  store(meta + 32, -1.0);  // btm_last_cleanup_num_heap_tuples, not used any more
  store(meta + 40, static_cast<uint8_t>(load<uint8_t>(from + 24) != 0));
  opaque.set_flags(kBtpMeta);
  pg::set_page_lower(redo.page, static_cast<uint16_t>(pg::kPageHeaderSize + kMetaSize));
  redo.set_lsn();
  return {};
}

// Clears the incomplete-split flag of a child whose downlink has now been inserted.
Status clear_incomplete_split(const BlockRedo& redo) {
  HELIUM_ASSIGN(BtreeOpaque opaque, btree_opaque(redo.page));
  opaque.clear_flags(kBtpIncompleteSplit);
  redo.set_lsn();
  return {};
}

// Selects which link of a sibling page set_link() changes: the left or the right one.
enum class Link : uint8_t { kPrev, kNext };
Status set_link(const BlockRedo& redo, Link link, uint32_t blkno) {
  HELIUM_ASSIGN(BtreeOpaque opaque, btree_opaque(redo.page));
  if (link == Link::kPrev)
    opaque.set_prev(blkno);
  else
    opaque.set_next(blkno);
  redo.set_lsn();
  return {};
}

// Initializes a half-dead leaf. Its only item is a dummy high key that points to the top parent.
Status init_half_dead_leaf(const BlockRedo& redo, uint32_t left, uint32_t right, uint32_t top_parent) {
  HELIUM_TRY(redo.check_will_init(true));
  BtreeOpaque opaque = init_btree_page(redo.page);
  opaque.set_prev(left);
  opaque.set_next(right);
  opaque.set_flags(kBtpHalfDead | kBtpLeaf);
  std::array<std::byte, kIndexTupleHeader> high_key{};
  set_tid_blkno(high_key.data(), top_parent);
  store(high_key.data() + 6, static_cast<uint16_t>(kIndexTupleHeader | kIndexAltTid));
  HELIUM_TRY(add_item(redo.page, high_key, kBtreeHighKey, AddMode::kIndex));
  redo.set_lsn();
  return {};
}

// xl_btree_insert: offnum u16. The block data is the new tuple. For INSERT_POST, an offset into a posting list precedes
// the tuple.
Status redo_insert(const BlockRedo& redo, bool posting) {
  HELIUM_TRY(redo.check_main_data_size(2));
  HELIUM_TRY(btree_opaque(redo.page));
  const auto offnum = redo.main_field<uint16_t>(0);
  if (!posting) {
    HELIUM_TRY(add_item(redo.page, redo.ref.data, offnum, AddMode::kIndex));
    redo.set_lsn();
    return {};
  }
  if (redo.ref.data.size() < 2 || offnum < 2)
    return redo_error("invalid posting list split at offset number {} with {} bytes of block data", offnum,
                      redo.ref.data.size());
  const uint32_t posting_offset = load<uint16_t>(redo.ref.data.data());
  HELIUM_ASSIGN(const ByteView logged_item, index_tuple_at(redo.ref.data.subspan(2)));
  HELIUM_ASSIGN(IndexTupleBuffer new_item, IndexTupleBuffer::copy_of(logged_item));
  HELIUM_ASSIGN(const MutableByteView old_item, get_item(redo.page, static_cast<uint16_t>(offnum - 1)));
  HELIUM_ASSIGN(const ByteView old_posting, index_tuple_at(old_item));
  HELIUM_ASSIGN(const IndexTupleBuffer new_posting, swap_posting(new_item, old_posting, posting_offset));
  std::memcpy(old_item.data(), new_posting.view().data(), new_posting.view().size());
  HELIUM_TRY(add_item(redo.page, new_item.view(), offnum, AddMode::kIndex));
  redo.set_lsn();
  return {};
}

// xl_btree_split: level u32, firstrightoff u16, newitemoff u16, postingoff u16.
struct SplitRecord {
  uint32_t level;
  uint16_t first_right;
  uint16_t new_item_offset;
  uint16_t posting_offset;
  bool new_item_on_left;
};

Status redo_split_right(const BlockRedo& redo, const SplitRecord& split) {
  HELIUM_TRY(redo.check_will_init(true));
  const pg::BlockRef* left = redo.record.block(0);
  const pg::BlockRef* far_right = redo.record.block(2);
  if (left == nullptr) return redo_error("block reference 0 is missing");
  BtreeOpaque opaque = init_btree_page(redo.page);
  opaque.set_prev(left->blkno);
  opaque.set_next(far_right != nullptr ? far_right->blkno : kBtreeNone);
  opaque.set_level(split.level);
  opaque.set_flags(split.level == 0 ? kBtpLeaf : 0);
  HELIUM_TRY(restore_items(redo.page, redo.ref.data));
  redo.set_lsn();
  return {};
}

// Rebuilds the left half of a split from the high key and the old page's items before first_right. The new item is
// included if it belongs on the left. If a posting list was split, the posting list tuple before the new item is
// replaced with its updated version. Block data:
// [new item] left high key.
Status redo_split_left(const BlockRedo& redo, const SplitRecord& split) {
  const pg::BlockRef* right = redo.record.block(1);
  if (right == nullptr) return redo_error("block reference 1 is missing");
  HELIUM_ASSIGN(const BtreeOpaque old_opaque, btree_opaque(redo.page));
  ByteView data = redo.ref.data;
  const auto take_tuple = [&data]() -> Result<ByteView> {
    HELIUM_ASSIGN(const ByteView tuple, index_tuple_at(data));
    const size_t size = pg::max_align(static_cast<uint32_t>(tuple.size()));
    if (size > data.size()) return redo_error("index tuple of {} bytes is truncated", tuple.size());
    const ByteView aligned_tuple = data.first(size);
    data = data.subspan(size);
    return aligned_tuple;
  };
  IndexTupleBuffer new_item;
  IndexTupleBuffer new_posting;
  uint32_t replace_at = 0;
  if (split.new_item_on_left || split.posting_offset != 0) {
    HELIUM_ASSIGN(const ByteView logged_item, take_tuple());
    HELIUM_ASSIGN(new_item, IndexTupleBuffer::copy_of(logged_item));
    if (split.posting_offset != 0) {
      if (split.new_item_offset < 2)
        return redo_error("invalid posting list split before offset number {}", split.new_item_offset);
      replace_at = split.new_item_offset - 1u;
      HELIUM_ASSIGN(const ByteView old_posting, get_index_tuple(redo.page, static_cast<uint16_t>(replace_at)));
      HELIUM_ASSIGN(new_posting, swap_posting(new_item, old_posting, split.posting_offset));
    }
  }
  HELIUM_ASSIGN(const ByteView high_key, take_tuple());
  if (!data.empty()) return redo_error("block data has {} extra bytes after the high key", data.size());

  std::array<std::byte, pg::kBlockSize> left_bytes;
  const MutableByteView left(left_bytes);
  HELIUM_TRY(init_page_copy_special(left, redo.page));
  uint32_t next = kBtreeHighKey;
  const auto append = [&](ByteView tuple) {
    return add_item(left, tuple, static_cast<uint16_t>(next++), AddMode::kIndex);
  };
  HELIUM_TRY(append(high_key));
  uint32_t offset = old_opaque.first_data_key();
  for (; offset < split.first_right; ++offset) {
    if (offset == replace_at) {
      HELIUM_TRY(append(new_posting.view()));
      continue;
    }
    if (split.new_item_on_left && offset == split.new_item_offset) HELIUM_TRY(append(new_item.view()));
    HELIUM_ASSIGN(const MutableByteView item, get_item(redo.page, static_cast<uint16_t>(offset)));
    HELIUM_TRY(append(item));
  }
  if (split.new_item_on_left && offset == split.new_item_offset) HELIUM_TRY(append(new_item.view()));

  std::memcpy(redo.page.data(), left.data(), pg::kBlockSize);
  HELIUM_ASSIGN(BtreeOpaque opaque, btree_opaque(redo.page));
  opaque.set_flags(kBtpIncompleteSplit | (split.level == 0 ? kBtpLeaf : 0));
  opaque.set_next(right->blkno);
  opaque.set_cycle_id(0);
  redo.set_lsn();
  return {};
}

Status redo_split(const BlockRedo& redo, Role role, bool new_item_on_left) {
  HELIUM_TRY(redo.check_main_data_size(10));
  const SplitRecord split{redo.main_field<uint32_t>(0), redo.main_field<uint16_t>(4), redo.main_field<uint16_t>(6),
                          redo.main_field<uint16_t>(8), new_item_on_left};
  if (role == Role::kMain) return redo_split_left(redo, split);
  if (role == Role::kRight) return redo_split_right(redo, split);
  const pg::BlockRef* right = redo.record.block(1);
  if (right == nullptr) return redo_error("block reference 1 is missing");
  return set_link(redo, Link::kPrev, right->blkno);
}

// A run of items that deduplication merges into one posting list tuple. A run of one item is left unchanged.
struct PendingPosting {
  ByteView base;
  uint32_t base_offset = 0;
  uint32_t key_size = 0;
  uint32_t nitems = 0;
  std::array<std::byte, pg::kBlockSize> tids;
  uint32_t ntids = 0;

  // BTMaxItemSize: no posting list tuple is longer.
  static constexpr uint32_t kMaxSize = 2704;

  Status add(ByteView tuple) {
    HELIUM_ASSIGN(const TidList list, tid_list_of(tuple));
    if (nitems == 0) {
      base = tuple;
      key_size = list.key_size;
      ntids = 0;
    }
    // The size limit applies only to merged tuples. A single tuple is kept unchanged.
    const uint32_t merged = pg::max_align(key_size + (ntids + list.count()) * kTidSize);
    if (merged > (nitems == 0 ? pg::kBlockSize : kMaxSize))
      return redo_error("posting list tuple is too large: {} bytes", merged);
    std::memcpy(tids.data() + ntids * kTidSize, list.tids.data(), list.tids.size());
    ntids += list.count();
    ++nitems;
    return {};
  }
  Status finish(MutableByteView page) {
    const auto number = static_cast<uint16_t>(pg::page_item_count(page) + 1);
    if (nitems == 1) {
      HELIUM_TRY(add_item(page, base, number, AddMode::kIndex));
    } else {
      HELIUM_ASSIGN(const IndexTupleBuffer tuple,
                    form_posting(base, key_size, std::span(tids).first(ntids * kTidSize)));
      HELIUM_TRY(add_item(page, tuple.view(), number, AddMode::kIndex));
    }
    nitems = 0;
    return {};
  }
};

// xl_btree_dedup: nintervals u16. Block data: BTDedupInterval[]: baseoff u16, nitems u16.
Status redo_dedup(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(2));
  const uint32_t nintervals = redo.main_field<uint16_t>(0);
  if (redo.ref.data.size() < nintervals * 4)
    return redo_error("{} deduplication intervals do not fit in {} bytes of block data", nintervals,
                      redo.ref.data.size());
  const auto interval_base = [&](uint32_t i) { return load<uint16_t>(redo.ref.data.data() + 4 * i); };
  const auto interval_items = [&](uint32_t i) { return load<uint16_t>(redo.ref.data.data() + 4 * i + 2); };
  HELIUM_ASSIGN(const BtreeOpaque old_opaque, btree_opaque(redo.page));
  std::array<std::byte, pg::kBlockSize> new_bytes;
  const MutableByteView new_page(new_bytes);
  HELIUM_TRY(init_page_copy_special(new_page, redo.page));
  if (!old_opaque.is_rightmost()) {
    HELIUM_ASSIGN(const MutableByteView high_key, get_item(redo.page, kBtreeHighKey));
    HELIUM_TRY(add_item(new_page, high_key, kBtreeHighKey, AddMode::kIndex));
  }
  PendingPosting pending;
  uint32_t interval = 0;
  const uint32_t count = pg::page_item_count(redo.page);
  for (uint32_t offset = old_opaque.first_data_key(); offset <= count; ++offset) {
    HELIUM_ASSIGN(const ByteView tuple, get_index_tuple(redo.page, static_cast<uint16_t>(offset)));
    const bool is_in_interval = pending.nitems > 0 && interval < nintervals &&
                                pending.base_offset == interval_base(interval) &&
                                pending.nitems < interval_items(interval);
    if (!is_in_interval) {
      if (pending.nitems > 1) ++interval;
      if (pending.nitems > 0) HELIUM_TRY(pending.finish(new_page));
      pending.base_offset = offset;
    }
    HELIUM_TRY(pending.add(tuple));
  }
  if (pending.nitems > 1) ++interval;
  if (pending.nitems > 0) HELIUM_TRY(pending.finish(new_page));
  if (interval != nintervals)
    return redo_error("found only {} of {} deduplication intervals on the page", interval, nintervals);
  HELIUM_ASSIGN(BtreeOpaque opaque, btree_opaque(new_page));
  opaque.clear_flags(kBtpHasGarbage);
  std::memcpy(redo.page.data(), new_page.data(), pg::kBlockSize);
  redo.set_lsn();
  return {};
}

// redo_delete_items() replays VACUUM records (kVacuum), and the DELETE records that an insertion writes to free space
// on a page (kInsert). The main data is ndeleted u16 and nupdated u16, which in DELETE follow an xid. The block data
// holds the u16 offset numbers of the deleted and of the updated items. Then, for each updated posting list, it holds a
// u16 count and the u16 indexes of the TIDs to remove.
// A VACUUM record also clears the page's cycle id, as the primary does. PostgreSQL's own redo does that only since
// version 18.
enum class DeletedBy : uint8_t { kVacuum, kInsert };
Status redo_delete_items(const BlockRedo& redo, DeletedBy by) {
  const size_t counts_at = by == DeletedBy::kVacuum ? 0 : 4;
  HELIUM_TRY(redo.check_main_data_size(counts_at + 4));
  HELIUM_TRY(btree_opaque(redo.page));
  const uint32_t ndeleted = redo.main_field<uint16_t>(counts_at);
  const uint32_t nupdated = redo.main_field<uint16_t>(counts_at + 2);
  ByteReader data(redo.ref.data);
  const ByteView deleted = data.raw(2 * ndeleted);
  ByteReader updated(data.raw(2 * nupdated));
  for (uint32_t i = 0; i < nupdated && !data.failed(); ++i) {
    const uint16_t offset = updated.u16();
    const ByteView tids = data.raw(2u * data.u16());
    if (data.failed()) break;
    HELIUM_ASSIGN(const ByteView posting, get_index_tuple(redo.page, offset));
    HELIUM_ASSIGN(const IndexTupleBuffer tuple, remove_from_posting(posting, tids));
    HELIUM_TRY(overwrite_index_item(redo.page, offset, tuple.view()));
  }
  if (data.failed())
    return redo_error("{} deleted and {} updated items do not fit in {} bytes of block data", ndeleted, nupdated,
                      redo.ref.data.size());
  HELIUM_TRY(delete_index_items(redo.page, deleted));
  HELIUM_ASSIGN(BtreeOpaque opaque, btree_opaque(redo.page));
  opaque.clear_flags(kBtpHasGarbage);
  if (by == DeletedBy::kVacuum) opaque.set_cycle_id(0);
  redo.set_lsn();
  return {};
}

// Replays the first step of deleting a leaf page. The main data (xl_btree_mark_page_halfdead) is poffset u16, 2 bytes
// of padding, and the u32 block numbers leafblk, leftblk, rightblk and topparent. In the parent, the leaf's downlink is
// redirected to the right sibling, and the sibling's own downlink is deleted.
Status redo_mark_page_halfdead(const BlockRedo& redo, Role role) {
  HELIUM_TRY(redo.check_main_data_size(20));
  if (role == Role::kMain)
    return init_half_dead_leaf(redo, redo.main_field<uint32_t>(8), redo.main_field<uint32_t>(12),
                               redo.main_field<uint32_t>(16));
  const auto offset = redo.main_field<uint16_t>(0);
  if (offset == 0 || offset == UINT16_MAX) return redo_error("invalid offset number {} for a downlink", offset);
  const auto next = static_cast<uint16_t>(offset + 1);
  HELIUM_TRY(btree_opaque(redo.page));
  HELIUM_ASSIGN(const ByteView right_downlink, get_index_tuple(redo.page, next));
  const uint32_t right = tid_blkno(right_downlink.data());
  HELIUM_ASSIGN(const MutableByteView downlink, get_item(redo.page, offset));
  HELIUM_TRY(index_tuple_at(downlink));
  set_tid_blkno(downlink.data(), right);
  HELIUM_TRY(delete_index_item(redo.page, next));
  redo.set_lsn();
  return {};
}

// Replays the unlinking of a deleted page from its siblings. The main data (xl_btree_unlink_page) is leftsib, rightsib
// and level (u32 each), 4 bytes of padding, safexid (u64), and leafleftsib, leafrightsib and leaftopparent (u32 each).
Status redo_unlink_page(const BlockRedo& redo, Role role) {
  HELIUM_TRY(redo.check_main_data_size(36));
  const auto left = redo.main_field<uint32_t>(0);
  const auto right = redo.main_field<uint32_t>(4);
  const auto level = redo.main_field<uint32_t>(8);
  switch (role) {
    case Role::kLeft: return set_link(redo, Link::kNext, right);
    case Role::kRight: return set_link(redo, Link::kPrev, left);
    case Role::kLeaf:
      return init_half_dead_leaf(redo, redo.main_field<uint32_t>(24), redo.main_field<uint32_t>(28),
                                 redo.main_field<uint32_t>(32));
    default: break;
  }
  HELIUM_TRY(redo.check_will_init(true));
  BtreeOpaque opaque = init_btree_page(redo.page);
  opaque.set_prev(left);
  opaque.set_next(right);
  opaque.set_level(level);
  opaque.set_flags(kBtpDeleted | kBtpHasFullXid | (level == 0 ? kBtpLeaf : 0));
  store(redo.page.data() + pg::kPageHeaderSize, redo.main_field<uint64_t>(16));  // safexid
  pg::set_page_lower(redo.page, static_cast<uint16_t>(pg::kPageHeaderSize + sizeof(uint64_t)));
  redo.set_lsn();
  return {};
}

// xl_btree_newroot: rootblk u32, level u32. The block data holds the root's items, unless the root is a leaf.
Status redo_newroot(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(8));
  HELIUM_TRY(redo.check_will_init(true));
  const auto level = redo.main_field<uint32_t>(4);
  BtreeOpaque opaque = init_btree_page(redo.page);
  opaque.set_level(level);
  opaque.set_flags(kBtpRoot | (level == 0 ? kBtpLeaf : 0));
  if (level > 0) HELIUM_TRY(restore_items(redo.page, redo.ref.data));
  redo.set_lsn();
  return {};
}

}  // namespace

Status redo_btree(const BlockRedo& redo) {
  const uint8_t op = redo.record.op();
  const Role role = role_of(op, redo.ref.id);
  if (role == Role::kNone) return redo_error("unexpected block reference {}", redo.ref.id);
  if (role == Role::kMeta) return restore_meta(redo);
  if (role == Role::kChild) return clear_incomplete_split(redo);
  switch (op) {
    case kInsertLeaf:
    case kInsertUpper:
    case kInsertMeta: return redo_insert(redo, /*posting=*/false);
    case kInsertPost: return redo_insert(redo, /*posting=*/true);
    case kSplitL: return redo_split(redo, role, /*new_item_on_left=*/true);
    case kSplitR: return redo_split(redo, role, /*new_item_on_left=*/false);
    case kDedup: return redo_dedup(redo);
    case kVacuum: return redo_delete_items(redo, DeletedBy::kVacuum);
    case kDelete: return redo_delete_items(redo, DeletedBy::kInsert);
    case kUnlinkPage:
    case kUnlinkPageMeta: return redo_unlink_page(redo, role);
    case kNewroot: return redo_newroot(redo);
    case kMarkPageHalfdead: return redo_mark_page_halfdead(redo, role);
    default: return redo_error("unexpected block reference for this record type");
  }
}

}  // namespace helium::redo
