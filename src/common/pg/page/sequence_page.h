// Reads the single tuple on a sequence's page.
//
// The code is pure, thread safe, inline and does not allocate, because the file layer uses it inside PostgreSQL.
// Source: PostgreSQL 14 to 18 sequence.h (FormData_pg_sequence_data), sequence.c (SEQ_MAGIC), htup_details.h.

#pragma once

#include <optional>

#include "common/pg/page/page_class.h"

namespace helium::pg {

// The location and the values of a sequence's tuple. Offsets count bytes from the start of the page.
struct SequenceTuple {
  uint32_t offset = 0;  // The offset of the tuple's header.
  uint32_t length = 0;  // Includes the header.
  uint32_t last_value_offset = 0;
  uint32_t log_count_offset = 0;
  int64_t last_value = 0;
  int64_t log_count = 0;  // log_cnt: how many more values nextval() hands out before it writes WAL
  bool is_called = false;
};

// Returns nullopt if the page is not a well-formed sequence page. The page may hold any bytes.
inline std::optional<SequenceTuple> find_sequence_tuple(ByteView page) {
  constexpr uint32_t kHeaderLengthAt = 22;  // HeapTupleHeaderData.t_hoff
  constexpr uint32_t kHeaderSizeMin = 23;
  constexpr uint32_t kLogCountAt = 8, kIsCalledAt = 16, kDataSize = 17;
  constexpr uint32_t kItemsEnd = kPageHeaderSize + kItemIdSize;
  if (page.size() != kBlockSize || page_lower(page) != kItemsEnd || page_kind(page, 0) != PageKind::kSequence)
    return {};
  const ItemId item = page_item_id(page, 1);
  SequenceTuple tuple{.offset = item.offset, .length = item.length};
  if (tuple.offset < kItemsEnd || tuple.offset + tuple.length > page_special(page) || tuple.length < kHeaderSizeMin)
    return {};
  const uint32_t header = load<uint8_t>(page.data() + tuple.offset + kHeaderLengthAt);
  if (header < kHeaderSizeMin || header + kDataSize > tuple.length) return {};
  tuple.last_value_offset = tuple.offset + header;
  tuple.log_count_offset = tuple.last_value_offset + kLogCountAt;
  tuple.last_value = load<int64_t>(page.data() + tuple.last_value_offset);
  tuple.log_count = load<int64_t>(page.data() + tuple.log_count_offset);
  tuple.is_called = load<uint8_t>(page.data() + tuple.last_value_offset + kIsCalledAt) != 0;
  return tuple;
}

}  // namespace helium::pg
