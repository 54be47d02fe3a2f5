// Redo of RM_SPGIST_ID. Tuples link to each other by offset number, so a removed tuple is replaced by a redirect to its
// new location, a dead tuple, or a placeholder that a later tuple can reuse. The record's block references give the
// targets of the links.
// Source: PostgreSQL 15 spgxlog.c, spgxlog.h, spgist_private.h, spgdoinsert.c. Versions 14 to 18 write the same
// layouts, except for VACUUM_REDIRECT.

#include <algorithm>
#include <array>

#include "common/redo/index/index_tuple.h"
#include "common/redo/rmgr_redo.h"

namespace helium::redo {

namespace {

constexpr uint8_t kAddLeaf = 0x10;
constexpr uint8_t kMoveLeafs = 0x20;
constexpr uint8_t kAddNode = 0x30;
constexpr uint8_t kSplitTuple = 0x40;
constexpr uint8_t kPickSplit = 0x50;
constexpr uint8_t kVacuumLeaf = 0x60;
constexpr uint8_t kVacuumRoot = 0x70;
constexpr uint8_t kVacuumRedirect = 0x80;

// Special area, 8 bytes: flags u16, redirects u16, placeholders u16, page id u16.
constexpr uint32_t kOpaqueSize = 8;
constexpr uint16_t kPageId = 0xFF82;
constexpr uint16_t kLeaf = 0x0004;
constexpr uint16_t kNulls = 0x0008;

// The state of an SP-GiST tuple, which is stored in the low two bits of the tuple's first word.
enum class State : uint8_t { kLive = 0, kRedirect = 1, kDead = 2, kPlaceholder = 3 };

// Inner tuple: state (2 bits), allTheSame (1), node count (13), prefix size (16), size u16, padding, prefix, nodes.
// Each node is an index tuple whose TID is a downlink.
// Leaf tuple: state (2 bits), size (30), next offset in the chain u16 (14 bits used), heap TID, …
// Dead tuple: the header of a leaf tuple, whose TID is the target of a redirect, then xid u32.
constexpr uint32_t kInnerHeader = 8;
constexpr uint32_t kLeafHeader = 12;
constexpr uint32_t kDeadSize = 16;
constexpr uint16_t kNextOffsetMask = 0x3FFF;

class Opaque {
 public:
  explicit Opaque(std::byte* at) : at_(at) {}
  // The page's counts of redirect and placeholder tuples may wrap around at 16 bits, as in PostgreSQL. That is
  // harmless, because redo does not depend on their values.
  void add_redirects(int n) { store(at_ + 2, static_cast<uint16_t>(load<uint16_t>(at_ + 2) + n)); }
  void add_placeholders(int n) { store(at_ + 4, static_cast<uint16_t>(load<uint16_t>(at_ + 4) + n)); }

 private:
  std::byte* at_;
};

Result<Opaque> opaque_of(MutableByteView page) {
  HELIUM_ASSIGN(std::byte* const at, special_area(page, kOpaqueSize));
  if (load<uint16_t>(at + 6) != kPageId)
    return redo_error("page id {:#x} is not that of an SP-GiST page", load<uint16_t>(at + 6));
  return Opaque(at);
}

void init_spgist_page(MutableByteView page, uint16_t flags) {
  pg::page_init(page, kOpaqueSize);
  std::byte* at = page.data() + pg::kBlockSize - kOpaqueSize;
  store(at, flags);
  store(at + 6, kPageId);
}

// Initializes the page if `init` is set, which must match WILL_INIT. Otherwise checks that it is an SP-GiST page.
Status init_or_check_page(const BlockRedo& redo, bool init, uint16_t flags) {
  HELIUM_TRY(redo.check_will_init(init));
  if (init) init_spgist_page(redo.page, flags);
  HELIUM_TRY(opaque_of(redo.page));
  return {};
}

Result<ByteView> tuple_of_size(ByteView bytes, size_t size, size_t min_size) {
  if (size < min_size || size > bytes.size())
    return redo_error("invalid tuple size of {} bytes with {} bytes available", size, bytes.size());
  return bytes.first(size);
}
// Returns the inner tuple at the start of `bytes`.
Result<ByteView> inner_tuple_at(ByteView bytes) {
  if (bytes.size() < kInnerHeader) return redo_error("inner tuple is too short: {} bytes", bytes.size());
  return tuple_of_size(bytes, load<uint16_t>(bytes.data() + 4), kInnerHeader);
}
Result<ByteView> leaf_tuple_at(ByteView bytes) {
  if (bytes.size() < kLeafHeader) return redo_error("leaf tuple is too short: {} bytes", bytes.size());
  return tuple_of_size(bytes, load<uint32_t>(bytes.data()) >> 2, kLeafHeader);
}

Result<MutableByteView> get_tuple(MutableByteView page, uint16_t number, uint32_t min_size) {
  HELIUM_ASSIGN(const MutableByteView item, get_item(page, number));
  if (item.size() < min_size) return redo_error("item {} is too short: {} bytes", number, item.size());
  return item;
}

// Replaces the placeholder at `number` with the tuple, or appends the tuple after the last item.
Status add_or_replace(MutableByteView page, ByteView tuple, uint16_t number) {
  HELIUM_ASSIGN(Opaque opaque, opaque_of(page));
  if (number <= pg::page_item_count(page)) {
    HELIUM_ASSIGN(const MutableByteView old, get_tuple(page, number, 4));
    if ((load<uint8_t>(old.data()) & 3) != static_cast<uint8_t>(State::kPlaceholder))
      return redo_error("item {} is not a placeholder", number);
    opaque.add_placeholders(-1);
    HELIUM_TRY(delete_index_item(page, number));
  }
  return add_item(page, tuple, number, AddMode::kIndex);
}

Status replace(MutableByteView page, ByteView tuple, uint16_t number) {
  HELIUM_TRY(opaque_of(page));
  HELIUM_TRY(delete_index_item(page, number));
  return add_item(page, tuple, number, AddMode::kIndex);
}

// The target of a link.
struct LinkTarget {
  uint32_t blkno = kNoBlock;
  uint16_t offset = 0;
};

// Points node `node` of the inner tuple at offset `number` to `target`.
Status set_downlink(MutableByteView page, uint16_t number, uint16_t node, LinkTarget target) {
  HELIUM_TRY(opaque_of(page));
  HELIUM_ASSIGN(const MutableByteView tuple, get_tuple(page, number, kInnerHeader));
  const auto head = load<uint32_t>(tuple.data());
  const uint32_t nodes = head >> 3 & 0x1FFF;
  size_t at = kInnerHeader + (head >> 16);
  if (node >= nodes) return redo_error("invalid node {} of {} in an inner tuple", node, nodes);
  for (uint32_t i = 0;; ++i) {
    if (at > tuple.size()) return redo_error("node {} is outside of its tuple", i);
    HELIUM_ASSIGN(const ByteView found, index_tuple_at(tuple.subspan(at)));
    if (i == node) break;
    at += found.size();
  }
  set_tid(tuple.data() + at, target.blkno, target.offset);
  return {};
}

std::array<std::byte, kDeadSize> dead_tuple(State state, LinkTarget target, uint32_t xid) {
  std::array<std::byte, kDeadSize> tuple{};
  const bool redirect = state == State::kRedirect;
  store(tuple.data(), static_cast<uint32_t>(state) | kDeadSize << 2);
  set_tid(tuple.data() + 6, redirect ? target.blkno : kNoBlock, redirect ? target.offset : uint16_t{0});
  store(tuple.data() + 12, redirect ? xid : 0);
  return tuple;
}

void count_dead(Opaque opaque, State state) {
  if (state == State::kRedirect) opaque.add_redirects(1);
  if (state == State::kPlaceholder) opaque.add_placeholders(1);
}

// A view of an unaligned u16 array in the record.
class OffsetArray {
 public:
  explicit OffsetArray(ByteView bytes) : bytes_(bytes) {}
  uint32_t size() const { return static_cast<uint32_t>(bytes_.size() / 2); }
  uint16_t operator[](size_t i) const { return load<uint16_t>(bytes_.data() + 2 * i); }
  ByteView bytes() const { return bytes_; }

 private:
  ByteView bytes_;
};

// Arguments of replace_with_dead_tuples(), which replaces tuples with dead tuples like spgPageIndexMultiDelete. The
// first listed tuple gets the state `first`, and the others get `rest`.
struct DeadTupleSpec {
  State first;
  State rest;
  LinkTarget target;
  uint32_t xid = 0;
};
Status replace_with_dead_tuples(MutableByteView page, const OffsetArray& numbers, const DeadTupleSpec& spec) {
  HELIUM_ASSIGN(const Opaque opaque, opaque_of(page));
  if (numbers.size() == 0) return {};
  if (numbers.size() > kMaxItemIds) return redo_error("record deletes too many tuples: {}", numbers.size());
  std::array<uint16_t, kMaxItemIds> sorted;
  for (uint32_t i = 0; i < numbers.size(); ++i) sorted[i] = numbers[i];
  const auto listed = std::span(sorted).first(numbers.size());
  std::ranges::sort(listed);
  HELIUM_TRY(delete_index_items(page, std::as_bytes(listed)));
  for (const uint16_t number : listed) {
    const State state = number == numbers[0] ? spec.first : spec.rest;
    HELIUM_TRY(add_item(page, dead_tuple(state, spec.target, spec.xid), number, AddMode::kIndex));
    count_dead(opaque, state);
  }
  return {};
}

// The spgxlogState that several SP-GiST records contain: xid u32, isBuild u8, padding. During an index build, moved
// tuples leave no redirect tuples behind, because no scan can be running.
struct BuildState {
  uint32_t xid;
  bool is_build;
};
BuildState state_at(const BlockRedo& redo, size_t at) {
  return {redo.main_field<uint32_t>(at), redo.main_field<uint8_t>(at + 4) != 0};
}

Status set_lsn_and_succeed(const BlockRedo& redo) {
  redo.set_lsn();
  return {};
}

Result<uint32_t> blkno_of(const BlockRedo& redo, uint8_t id) {
  const pg::BlockRef* ref = redo.record.block(id);
  if (ref == nullptr) return redo_error("block reference {} is missing", id);
  return ref->blkno;
}

uint16_t leaf_flags(bool nulls) { return nulls ? kLeaf | kNulls : kLeaf; }

// ---- ADD_LEAF

// Replays the insertion of a leaf tuple. The main data (spgxlogAddLeaf) is the flags newPage and storesNulls (u8 each),
// the offset numbers of the new tuple, of the head of its list of leaf tuples and of the parent tuple (u16 each), the
// node number in the parent tuple u16, and the leaf tuple. Block 0 is the leaf page, and block 1 the parent's page.
Status redo_add_leaf(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(10));
  const auto leaf = redo.main_field<uint16_t>(2);
  const auto head = redo.main_field<uint16_t>(4);
  const auto parent = redo.main_field<uint16_t>(6);
  if (redo.ref.id == 1) {
    if (parent == 0) return {};
    HELIUM_ASSIGN(const uint32_t blkno, blkno_of(redo, 0));
    HELIUM_TRY(set_downlink(redo.page, parent, redo.main_field<uint16_t>(8), {blkno, leaf}));
    return set_lsn_and_succeed(redo);
  }
  HELIUM_ASSIGN(const ByteView tuple, leaf_tuple_at(redo.record.main_data.subspan(10)));
  HELIUM_TRY(init_or_check_page(redo, redo.main_field<uint8_t>(0) != 0, leaf_flags(redo.main_field<uint8_t>(1) != 0)));
  if (leaf == head) {
    HELIUM_TRY(replace(redo.page, tuple, leaf));  // replaces a dead tuple
    return set_lsn_and_succeed(redo);
  }
  HELIUM_TRY(add_or_replace(redo.page, tuple, leaf));
  if (head != 0) {
    HELIUM_ASSIGN(const MutableByteView first, get_tuple(redo.page, head, kLeafHeader));
    const auto info = load<uint16_t>(first.data() + 4);
    store(first.data() + 4, static_cast<uint16_t>((info & ~kNextOffsetMask) | (leaf & kNextOffsetMask)));
  }
  return set_lsn_and_succeed(redo);
}

// ---- MOVE_LEAFS

// spgxlogMoveLeafs: move count u16, newPage u8, replaceDead u8, storesNulls u8, padding, offset number of the parent
// tuple u16, node u16, padding, state. Then follow the offset numbers of the deleted and inserted tuples, and the
// inserted tuples. Block 0 is the source, 1 the destination, and 2 the parent.
Status redo_move_leafs(const BlockRedo& redo) {
  constexpr size_t kHeaderSize = 20;
  HELIUM_TRY(redo.check_main_data_size(kHeaderSize));
  const uint32_t moves = redo.main_field<uint16_t>(0);
  const uint32_t inserts = redo.main_field<uint8_t>(3) != 0 ? 1 : moves + 1;
  ByteReader data(redo.record.main_data.subspan(kHeaderSize));
  const OffsetArray deleted(data.raw(2 * moves));
  const OffsetArray inserted(data.raw(2 * inserts));
  if (data.failed())
    return redo_error("{} moved tuples do not fit in {} bytes of main data", moves, redo.record.main_data.size());
  HELIUM_ASSIGN(const uint32_t destination, blkno_of(redo, 1));
  const LinkTarget target{destination, inserted[inserts - 1]};
  if (redo.ref.id == 0) {
    const BuildState state = state_at(redo, 12);
    HELIUM_TRY(replace_with_dead_tuples(
        redo.page, deleted,
        {state.is_build ? State::kPlaceholder : State::kRedirect, State::kPlaceholder, target, state.xid}));
    return set_lsn_and_succeed(redo);
  }
  if (redo.ref.id == 2) {
    HELIUM_TRY(set_downlink(redo.page, redo.main_field<uint16_t>(6), redo.main_field<uint16_t>(8), target));
    return set_lsn_and_succeed(redo);
  }
  HELIUM_TRY(init_or_check_page(redo, redo.main_field<uint8_t>(2) != 0, leaf_flags(redo.main_field<uint8_t>(4) != 0)));
  ByteView tuples = data.raw(data.remaining());
  for (uint32_t i = 0; i < inserts; ++i) {
    HELIUM_ASSIGN(const ByteView tuple, leaf_tuple_at(tuples));
    HELIUM_TRY(add_or_replace(redo.page, tuple, inserted[i]));
    tuples = tuples.subspan(tuple.size());
  }
  return set_lsn_and_succeed(redo);
}

// ---- ADD_NODE

// spgxlogAddNode: offset numbers of the old and new tuple (u16 each), newPage u8, id of the block with the parent i8
// (-1 if it is not updated), offset number of the parent tuple u16, node u16, padding, state, then the inner tuple.
// Block 0 holds the old tuple. Blocks 1 and 2 hold the new tuple and the parent, if those are on other pages.
Status redo_add_node(const BlockRedo& redo) {
  constexpr size_t kHeaderSize = 20;
  HELIUM_TRY(redo.check_main_data_size(kHeaderSize));
  const auto old_offset = redo.main_field<uint16_t>(0);
  const auto new_offset = redo.main_field<uint16_t>(2);
  HELIUM_ASSIGN(const ByteView tuple, inner_tuple_at(redo.record.main_data.subspan(kHeaderSize)));
  const pg::BlockRef* moved_to = redo.record.block(1);
  if (moved_to == nullptr) {
    if (redo.ref.id != 0)
      return redo_error("record has block reference {}, but block reference 1 is missing", redo.ref.id);
    HELIUM_TRY(replace(redo.page, tuple, old_offset));
    return set_lsn_and_succeed(redo);
  }
  const LinkTarget target{moved_to->blkno, new_offset};
  if (redo.ref.id == 1) {
    HELIUM_TRY(init_or_check_page(redo, redo.main_field<uint8_t>(4) != 0, 0));
    HELIUM_TRY(add_or_replace(redo.page, tuple, new_offset));
  } else if (redo.ref.id == 0) {
    const BuildState state = state_at(redo, 12);
    const State old_state = state.is_build ? State::kPlaceholder : State::kRedirect;
    HELIUM_TRY(replace(redo.page, dead_tuple(old_state, target, state.xid), old_offset));
    HELIUM_ASSIGN(const Opaque opaque, opaque_of(redo.page));
    count_dead(opaque, old_state);
  }
  if (redo.main_field<int8_t>(5) == redo.ref.id)
    HELIUM_TRY(set_downlink(redo.page, redo.main_field<uint16_t>(6), redo.main_field<uint16_t>(8), target));
  return set_lsn_and_succeed(redo);
}

// ---- SPLIT_TUPLE

// spgxlogSplitTuple: offset numbers of the prefix and postfix tuple (u16 each), newPage u8, postfixBlkSame u8, then
// both tuples. Block 0 holds the prefix tuple. Block 1 holds the postfix tuple, if that is on another page.
Status redo_split_tuple(const BlockRedo& redo) {
  constexpr size_t kHeaderSize = 6;
  HELIUM_TRY(redo.check_main_data_size(kHeaderSize));
  const ByteView tuples = redo.record.main_data.subspan(kHeaderSize);
  HELIUM_ASSIGN(const ByteView prefix, inner_tuple_at(tuples));
  HELIUM_ASSIGN(const ByteView postfix, inner_tuple_at(tuples.subspan(prefix.size())));
  const bool same_page = redo.main_field<uint8_t>(5) != 0;
  const auto postfix_offset = redo.main_field<uint16_t>(2);
  if (redo.ref.id == 1) {
    if (same_page) return redo_error("unexpected block reference 1");
    HELIUM_TRY(init_or_check_page(redo, redo.main_field<uint8_t>(4) != 0, 0));
  } else {
    HELIUM_TRY(replace(redo.page, prefix, redo.main_field<uint16_t>(0)));
    if (!same_page) return set_lsn_and_succeed(redo);
  }
  HELIUM_TRY(add_or_replace(redo.page, postfix, postfix_offset));
  return set_lsn_and_succeed(redo);
}

// ---- PICKSPLIT

// A parsed PICKSPLIT record, which distributes leaf tuples under a new inner tuple. The main data (spgxlogPickSplit) is
// isRootSplit u8, padding, the numbers of deleted and of inserted tuples (u16 each), initSrc u8, initDest u8, the inner
// tuple's offset number u16, initInner u8, storesNulls u8, innerIsParent u8, padding, the parent tuple's offset number
// u16, the node number in the parent tuple u16, padding, and an spgxlogState. Then follow the offset numbers of the
// deleted and inserted tuples, one byte per inserted tuple (nonzero if it goes to the destination page), the inner
// tuple, and the leaf tuples. Block 0 is the source page, 1 the destination page, 2 the inner tuple's page, and 3 the
// parent's page.
struct PickSplit {
  static constexpr size_t kHeaderSize = 28;
  bool root, new_source, new_destination, new_inner, nulls, inner_is_parent;
  uint16_t inner_offset, parent_offset, node;
  BuildState state;
  uint32_t inner_blkno;
  OffsetArray deleted, inserted;
  ByteView to_destination, inner_tuple, leaf_tuples;
};
Result<PickSplit> parse_picksplit(const BlockRedo& redo) {
  HELIUM_TRY(redo.check_main_data_size(PickSplit::kHeaderSize));
  ByteReader data(redo.record.main_data.subspan(PickSplit::kHeaderSize));
  const uint32_t deletes = redo.main_field<uint16_t>(2);
  const uint32_t inserts = redo.main_field<uint16_t>(4);
  const OffsetArray deleted(data.raw(2 * deletes));
  const OffsetArray inserted(data.raw(2 * inserts));
  const ByteView selectors = data.raw(inserts);
  if (data.failed())
    return redo_error("{} deletions and {} insertions do not fit in {} bytes of main data", deletes, inserts,
                      redo.record.main_data.size());
  const ByteView tuples = data.raw(data.remaining());
  HELIUM_ASSIGN(const ByteView inner, inner_tuple_at(tuples));
  HELIUM_ASSIGN(const uint32_t inner_blkno, blkno_of(redo, 2));
  const auto flag = [&redo](size_t at) { return redo.main_field<uint8_t>(at) != 0; };
  return PickSplit{flag(0),
                   flag(6),
                   flag(7),
                   flag(10),
                   flag(11),
                   flag(12),
                   redo.main_field<uint16_t>(8),
                   redo.main_field<uint16_t>(14),
                   redo.main_field<uint16_t>(16),
                   state_at(redo, 20),
                   inner_blkno,
                   deleted,
                   inserted,
                   selectors,
                   inner,
                   tuples.subspan(inner.size())};
}

Status add_picked_leafs(const BlockRedo& redo, const PickSplit& split, bool destination) {
  ByteView tuples = split.leaf_tuples;
  for (uint32_t i = 0; i < split.inserted.size(); ++i) {
    HELIUM_ASSIGN(const ByteView tuple, leaf_tuple_at(tuples));
    tuples = tuples.subspan(tuple.size());
    if ((split.to_destination[i] != std::byte{0}) != destination) continue;
    HELIUM_TRY(add_or_replace(redo.page, tuple, split.inserted[i]));
  }
  return set_lsn_and_succeed(redo);
}

Status redo_picksplit(const BlockRedo& redo) {
  HELIUM_ASSIGN(const PickSplit split, parse_picksplit(redo));
  const LinkTarget inner{split.inner_blkno, split.inner_offset};
  switch (redo.ref.id) {
    case 0: {
      // When the root is split, it is logged only as the inner tuple's page (block 2), and never as the source page.
      if (split.root) return redo_error("unexpected block reference 0");
      HELIUM_TRY(init_or_check_page(redo, split.new_source, leaf_flags(split.nulls)));
      if (!split.new_source) {
        const State first = split.state.is_build ? State::kPlaceholder : State::kRedirect;
        HELIUM_TRY(
            replace_with_dead_tuples(redo.page, split.deleted, {first, State::kPlaceholder, inner, split.state.xid}));
      }
      return add_picked_leafs(redo, split, /*destination=*/false);
    }
    case 1:
      HELIUM_TRY(init_or_check_page(redo, split.new_destination, leaf_flags(split.nulls)));
      return add_picked_leafs(redo, split, /*destination=*/true);
    case 2:
      HELIUM_TRY(init_or_check_page(redo, split.new_inner, split.nulls ? kNulls : 0));
      HELIUM_TRY(add_or_replace(redo.page, split.inner_tuple, split.inner_offset));
      if (split.inner_is_parent) HELIUM_TRY(set_downlink(redo.page, split.parent_offset, split.node, inner));
      return set_lsn_and_succeed(redo);
    default:
      HELIUM_TRY(set_downlink(redo.page, split.parent_offset, split.node, inner));
      return set_lsn_and_succeed(redo);
  }
}

// ---- Vacuum

// spgxlogVacuumLeaf: counts of dead tuples, placeholders, moves and changed links (u16 each), state. Then follow arrays
// of offset numbers: dead tuples, placeholders, move sources, move targets, link sources, link targets.
Status redo_vacuum_leaf(const BlockRedo& redo) {
  constexpr size_t kHeaderSize = 16;
  HELIUM_TRY(redo.check_main_data_size(kHeaderSize));
  ByteReader data(redo.record.main_data.subspan(kHeaderSize));
  const auto numbers = [&](size_t count_at) { return OffsetArray(data.raw(2u * redo.main_field<uint16_t>(count_at))); };
  const OffsetArray dead = numbers(0);
  const OffsetArray placeholders = numbers(2);
  const OffsetArray from = numbers(4);
  const OffsetArray to = numbers(4);
  const OffsetArray links_at = numbers(6);
  const OffsetArray links_to = numbers(6);
  if (data.failed())
    return redo_error("offset numbers do not fit in {} bytes of main data", redo.record.main_data.size());
  HELIUM_TRY(replace_with_dead_tuples(redo.page, dead, {State::kDead, State::kDead, {}}));
  HELIUM_TRY(replace_with_dead_tuples(redo.page, placeholders, {State::kPlaceholder, State::kPlaceholder, {}}));
  for (uint32_t i = 0; i < from.size(); ++i) {
    HELIUM_ASSIGN(const pg::ItemId source, get_item_id(redo.page, from[i]));
    HELIUM_ASSIGN(const pg::ItemId target, get_item_id(redo.page, to[i]));
    pg::set_page_item_id(redo.page, from[i], target);
    pg::set_page_item_id(redo.page, to[i], source);
  }
  HELIUM_TRY(replace_with_dead_tuples(redo.page, from, {State::kPlaceholder, State::kPlaceholder, {}}));
  for (uint32_t i = 0; i < links_at.size(); ++i) {
    HELIUM_ASSIGN(const MutableByteView tuple, get_tuple(redo.page, links_at[i], kLeafHeader));
    const auto info = load<uint16_t>(tuple.data() + 4);
    store(tuple.data() + 4, static_cast<uint16_t>((info & ~kNextOffsetMask) | (links_to[i] & kNextOffsetMask)));
  }
  return set_lsn_and_succeed(redo);
}

// Replays the vacuuming of a root page that is a leaf. The main data (spgxlogVacuumRoot) is the number of deleted
// tuples u16, padding, an spgxlogState, and the tuples' u16 offset numbers.
Status redo_vacuum_root(const BlockRedo& redo) {
  constexpr size_t kHeaderSize = 12;
  HELIUM_TRY(redo.check_main_data_size(kHeaderSize));
  const uint32_t count = redo.main_field<uint16_t>(0);
  const ByteView offsets = redo.record.main_data.subspan(kHeaderSize);
  if (offsets.size() < 2 * count)
    return redo_error("{} offset numbers do not fit in {} bytes of record data", count, offsets.size());
  HELIUM_TRY(opaque_of(redo.page));
  HELIUM_TRY(delete_index_items(redo.page, offsets.first(2 * count)));
  return set_lsn_and_succeed(redo);
}

// spgxlogVacuumRedirect: redirect count u16, first placeholder to remove u16, xid u32 (followed by a flag since 16),
// then the offset numbers of the redirects. All items from the first placeholder to the last item are removed.
Status redo_vacuum_redirect(const BlockRedo& redo) {
  const size_t offsets_at = redo.context.pg_version >= 16 ? 10 : 8;
  HELIUM_TRY(redo.check_main_data_size(offsets_at));
  const uint32_t count = redo.main_field<uint16_t>(0);
  const uint32_t first = redo.main_field<uint16_t>(2);
  const ByteView offsets = redo.record.main_data.subspan(offsets_at);
  if (offsets.size() < 2 * count)
    return redo_error("{} offset numbers do not fit in {} bytes of record data", count, offsets.size());
  HELIUM_ASSIGN(Opaque opaque, opaque_of(redo.page));
  for (uint32_t i = 0; i < count; ++i) {
    HELIUM_ASSIGN(const MutableByteView tuple, get_tuple(redo.page, load<uint16_t>(offsets.data() + 2 * i), kDeadSize));
    store(tuple.data(), load<uint32_t>(tuple.data()) | static_cast<uint32_t>(State::kPlaceholder));
    set_tid(tuple.data() + 6, kNoBlock, 0);
  }
  opaque.add_redirects(-static_cast<int>(count));
  opaque.add_placeholders(static_cast<int>(count));
  if (first != 0) {
    const uint32_t last = pg::page_item_count(redo.page);
    if (first > last || last > kMaxItemIds)
      return redo_error("invalid range of placeholders from {} to {}", first, last);
    std::array<uint16_t, kMaxItemIds> removed;
    const auto listed = std::span(removed).first(last - first + 1);
    for (uint32_t i = 0; i < listed.size(); ++i) listed[i] = static_cast<uint16_t>(first + i);
    opaque.add_placeholders(-static_cast<int>(listed.size()));
    HELIUM_TRY(delete_index_items(redo.page, std::as_bytes(listed)));
  }
  return set_lsn_and_succeed(redo);
}

uint8_t block_count(uint8_t op) {
  switch (op) {
    case kAddLeaf:
    case kSplitTuple: return 2;
    case kMoveLeafs:
    case kAddNode: return 3;
    case kPickSplit: return 4;
    default: return 1;
  }
}

}  // namespace

Status redo_spgist(const BlockRedo& redo) {
  const uint8_t op = redo.record.op();
  if (redo.ref.id >= block_count(op)) return redo_error("unexpected block reference {}", redo.ref.id);
  switch (op) {
    case kAddLeaf: return redo_add_leaf(redo);
    case kMoveLeafs: return redo_move_leafs(redo);
    case kAddNode: return redo_add_node(redo);
    case kSplitTuple: return redo_split_tuple(redo);
    case kPickSplit: return redo_picksplit(redo);
    case kVacuumLeaf: return redo_vacuum_leaf(redo);
    case kVacuumRoot: return redo_vacuum_root(redo);
    case kVacuumRedirect: return redo_vacuum_redirect(redo);
    default: return redo_error("unknown record type");
  }
}

}  // namespace helium::redo
