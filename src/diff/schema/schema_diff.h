// The schema's part of the diff job, and its two documents in the diff file:
//
// - "schema" has both catalogs and their matching.
// - "schema_changes" is an array of the JSON form of SchemaChange.

#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/file/diff_file.h"
#include "diff/schema/matching.h"

namespace helium::diff::schema {

// Reads both catalogs at the same time, and matches them.
Result<Comparison> compare_schemas(Session& a, Session& b, const std::optional<Fork>& fork);

// Finds the new columns that have a default and a value in every row, although they have no attmissingval. That happens
// with a volatile default, or if the table was rewritten later. A merge gives the default to the target's own rows.
// This reads only tables that were rewritten, which the diff reads completely anyway.
Status find_filled_columns(Session& b, Comparison& comparison);

struct ColumnChecksum {
  int64_t count = 0;  // of the values that are not NULL
  std::string sum;    // It covers those values and the keys of their rows.
};

// Reads a column of a table and of its partitions. `key` has other columns of that table. The session must be in a
// transaction. Returns nothing if the table cannot be read.
Result<std::optional<ColumnChecksum>> read_column_checksum(Session& session, const Catalog& catalog, ObjectId column,
                                                           const std::vector<ObjectId>& key);

// Returns the columns of A that hold data and that B has dropped from a table. A partition's columns are left out.
std::vector<ObjectId> dropped_columns(const Comparison& comparison);

// Gives each of those columns the details "checksum" and "checksum key", which is a list of attnums. They let a merge
// find out whether the target has changed the column. `key_of` returns the attnums of the key of a table with that OID.
Status record_dropped_columns(Session& a, Comparison& comparison,
                              const std::function<std::vector<int>(uint32_t)>& key_of);

// A table, a partition or a sequence that both states have.
struct RelationPair {
  uint32_t a_oid = 0, b_oid = 0;
  std::vector<std::pair<int, int>> columns;  // the attnum in A and the attnum in B of each column that both have
};

// The members of extensions are not included. Match them by name.
std::vector<RelationPair> relation_pairs(const Comparison& comparison);

// Writes the documents, adds to Summary::not_compared, and returns the number of schema changes. If
// Summary::table_filters is not empty, the changes are limited as by select_tables(), so set it first.
Result<size_t> write_schema_diff(const Comparison& comparison, DiffWriter& writer);

// Errors: those of the reader.
Result<Comparison> read_comparison(const DiffReader& reader);

}  // namespace helium::diff::schema
