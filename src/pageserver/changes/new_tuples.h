// Finds the tuples that a change has added to a heap page, and the tuple that each of them succeeds. It is pure, and
// accepts any bytes. Source: heapam_xlog.h and htup_details.h of PostgreSQL 14 to 19.

#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/bytes.h"
#include "common/pg/wal/wal_record.h"

namespace helium::pageserver {

struct Tid {
  uint32_t block = 0;
  uint16_t offset = 0;  // The first tuple of a page has 1.
  auto operator<=>(const Tid&) const = default;
};

struct NewTuple {
  uint16_t offset = 0;
  uint32_t xmin = 0;
  std::optional<Tid> predecessor{};  // It is set for an update.
  // The update has changed a unique column, or its transaction had locked the row FOR UPDATE.
  bool has_key_lock = false;
  bool operator==(const NewTuple&) const = default;
};

std::vector<NewTuple> find_new_tuples(const pg::DecodedRecord& record, uint32_t block);
// Compares two versions of a page, of which either may be empty. The predecessors are valid only if one record lies
// between them, and only those on the same page are found.
std::vector<NewTuple> find_new_tuples(ByteView before, ByteView after, uint32_t block);

// Returns true if the record updates a tuple of another block into this one. The page does not show where such a tuple
// came from, so the store must not replace this record by an image while it retains the LSN.
bool moves_row_into(const pg::DecodedRecord& record, uint32_t block);

// A column of a table, as pg_attribute describes it.
struct StoredColumn {
  int16_t length = 0;  // in bytes, or -1 for a varlena
  uint8_t alignment = 1;
  bool is_key = false;
};
// Returns the stored bytes of the key. Returns nothing if a part of it is NULL or missing, or the tuple is.
std::optional<Bytes> key_of_tuple(ByteView page, uint16_t offset, const std::vector<StoredColumn>& columns);

// Returns nothing if the page has no such tuple.
std::optional<uint32_t> xmin_of_tuple(ByteView page, uint16_t offset);

}  // namespace helium::pageserver
