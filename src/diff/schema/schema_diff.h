// The schema's part of the diff job, and its two documents in the diff file:
//
// - "schema" has both catalogs and their matching.
// - "schema_changes" is an array of the JSON form of SchemaChange.

#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/file/diff_file.h"
#include "diff/schema/matching.h"
#include "diff/schema/selection.h"

namespace helium::diff::schema {

// Reads both catalogs at the same time, and matches them.
Result<Comparison> compare_schemas(Session& a, Session& b, std::optional<Fork> fork,
                                   const std::optional<Identities>& identities);

// Finds the new columns that have a default and a value in every row, although they have no attmissingval. That happens
// with a volatile default, or if the table was rewritten later. A merge gives the default to the target's own rows.
// This reads only tables that were rewritten, which the diff reads completely anyway.
Status find_filled_columns(Session& b, Comparison& comparison);

// Returns the columns of A that hold data and that B has dropped from a table. A partition's columns are left out.
std::vector<ObjectId> dropped_columns(const Comparison& comparison);

// A table, a partition or a sequence that both states have.
struct RelationPair {
  uint32_t a_oid = 0, b_oid = 0;
  std::vector<std::pair<int, int>> columns;  // the attnum in A and the attnum in B of each column that both have
};

// The members of extensions are not included. Match them by name.
std::vector<RelationPair> relation_pairs(const Comparison& comparison);

// Writes the documents, adds to Summary::not_compared, and returns the number of schema changes.
Result<size_t> write_schema_diff(const Comparison& comparison, const Scope& scope, DiffWriter& writer);

// Errors: those of the reader.
Result<Comparison> read_comparison(const DiffReader& reader);

// Adds those of the full transaction ids to `found` that have not committed in the session's state. None of them may be
// newer than that state. Errors: those of the session.
Status find_uncommitted(Session& session, const std::vector<uint64_t>& xids, std::set<uint32_t>& found);

}  // namespace helium::diff::schema
