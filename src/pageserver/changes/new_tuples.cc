#include "pageserver/changes/new_tuples.h"

#include <algorithm>

#include "common/pg/page/page.h"
#include "common/redo/heap/heap_records.h"
#include "common/redo/heap/heap_tuple.h"

namespace helium::pageserver {
namespace {

constexpr uint16_t kHeapTuplesPerPageMax = 291;  // MaxHeapTuplesPerPage

struct TupleLink {
  uint32_t xmin = 0, xmax = 0;
  Tid successor;
  bool has_updated_keys = false;
  bool operator==(const TupleLink&) const = default;
};

std::optional<TupleLink> read_tuple_link(ByteView page, uint16_t offset) {
  if (page.size() != pg::kBlockSize || offset == 0 ||
      offset > std::min(pg::page_item_count(page), kHeapTuplesPerPageMax))
    return std::nullopt;
  const pg::ItemId item = pg::page_item_id(page, offset);
  if (item.flags != pg::ItemFlags::kNormal || item.offset + redo::kHeapTupleHeaderSize > page.size())
    return std::nullopt;
  ByteReader header(page.subspan(item.offset));
  TupleLink link;
  link.xmin = header.u32();
  link.xmax = header.u32();
  header.u32();  // t_cid
  link.successor.block = uint32_t{header.u16()} << 16;
  link.successor.block |= header.u16();
  link.successor.offset = header.u16();
  link.has_updated_keys = (header.u16() & redo::kHeapKeysUpdated) != 0;
  return link;
}

}  // namespace

std::vector<NewTuple> find_new_tuples(const pg::DecodedRecord& record, uint32_t block) {
  const pg::BlockRef* const page = record.block(0);
  if (page == nullptr || page->blkno != block) return {};
  const auto is = [&](pg::Rmgr rmgr, uint8_t operation) {
    return record.rmgr == static_cast<uint8_t>(rmgr) && (record.info & redo::kHeapOpMask) == operation;
  };
  ByteReader data(record.main_data);
  std::vector<NewTuple> tuples;
  if (is(pg::Rmgr::kHeap, redo::kHeapInsert)) {
    tuples.push_back({data.u16(), record.xid});
  } else if (is(pg::Rmgr::kHeap, redo::kHeapUpdate) || is(pg::Rmgr::kHeap, redo::kHeapHotUpdate)) {
    data.u32();  // old_xmax
    const Tid old{record.block(1) != nullptr ? record.block(1)->blkno : block, data.u16()};
    const bool has_updated_keys = (data.u8() & redo::kXlhlKeysUpdated) != 0;
    data.u8();   // flags
    data.u32();  // new_xmax
    tuples.push_back({data.u16(), record.xid, old, has_updated_keys});
  } else if (is(pg::Rmgr::kHeap2, redo::kHeap2MultiInsert)) {
    data.u16();  // flags and padding
    const uint16_t count = std::min(data.u16(), kHeapTuplesPerPageMax);
    for (uint16_t i = 1; i <= count; ++i)
      tuples.push_back({(record.info & redo::kHeapInitPage) != 0 ? i : data.u16(), record.xid});
  }
  return tuples;
}

std::vector<NewTuple> find_new_tuples(ByteView before, ByteView after, uint32_t block) {
  std::vector<NewTuple> tuples;
  std::vector<std::pair<uint16_t, TupleLink>> changed;
  for (uint16_t offset = 1; offset <= kHeapTuplesPerPageMax; ++offset) {
    const std::optional<TupleLink> old = read_tuple_link(before, offset), now = read_tuple_link(after, offset);
    if (!now || now == old) continue;
    if (old && old->xmin == now->xmin)
      changed.emplace_back(offset, *now);
    else
      tuples.push_back({offset, now->xmin});
  }
  for (const auto& [offset, link] : changed) {
    if (tuples.size() != 1 || link.successor != Tid{block, tuples[0].offset}) continue;
    tuples[0].predecessor = Tid{block, offset};
    tuples[0].has_key_lock = link.has_updated_keys;
  }
  return tuples;
}

bool moves_row_into(const pg::DecodedRecord& record, uint32_t block) {
  return std::ranges::any_of(find_new_tuples(record, block), [&](const NewTuple& tuple) {
    return tuple.predecessor && tuple.predecessor->block != block;
  });
}

// Source: heap_deform_tuple() and varatt.h, for little-endian machines.
std::optional<Bytes> key_of_tuple(ByteView page, uint16_t offset, const std::vector<StoredColumn>& columns) {
  constexpr size_t kColumnCountAt = 18, kInfomaskAt = 20, kDataOffsetAt = 22, kToastPointerSize = 18;
  if (!read_tuple_link(page, offset)) return std::nullopt;
  const ByteView tuple = page.subspan(pg::page_item_id(page, offset).offset);
  const auto byte_at = [&](size_t at) -> size_t { return at < tuple.size() ? static_cast<uint8_t>(tuple[at]) : 0; };
  const size_t count = load<uint16_t>(tuple.data() + kColumnCountAt) & 0x07FF;
  const bool has_nulls = (byte_at(kInfomaskAt) & 1) != 0;
  Bytes key;
  for (size_t i = 0, at = byte_at(kDataOffsetAt); i < columns.size(); ++i) {
    const StoredColumn& column = columns[i];
    if (i >= count || (has_nulls && (byte_at(redo::kHeapTupleHeaderSize + i / 8) >> i % 8 & 1) == 0)) {
      if (column.is_key) return std::nullopt;
      continue;
    }
    const size_t alignment = std::max<size_t>(column.alignment, 1);
    if (column.length >= 0 || byte_at(at) == 0) at = (at + alignment - 1) / alignment * alignment;
    const size_t first = byte_at(at);
    const size_t size = column.length >= 0 ? column.length
                        : first == 1       ? kToastPointerSize
                        : (first & 1) != 0 ? first >> 1
                                           : (first | byte_at(at + 1) << 8) >> 2;
    if (at + size > tuple.size()) return std::nullopt;
    if (column.is_key) key.insert(key.end(), tuple.begin() + at, tuple.begin() + at + size);
    at += size;
  }
  return key.empty() ? std::nullopt : std::optional(key);
}

std::optional<uint32_t> xmin_of_tuple(ByteView page, uint16_t offset) {
  const std::optional<TupleLink> link = read_tuple_link(page, offset);
  return link ? std::optional(link->xmin) : std::nullopt;
}

}  // namespace helium::pageserver
