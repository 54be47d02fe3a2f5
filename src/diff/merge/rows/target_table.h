// Reads what the merge must know about a table of the target from its catalog. Errors: those of the session.

#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/file/summary.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/rows/table_layout.h"
#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

// The highest column number of each table, by OID. A higher number belongs to a column that was added later.
using ColumnCounts = std::map<uint32_t, int64_t>;

Result<ColumnCounts> read_column_counts(Session& session);

// Returns the OID of the relation with this quoted name, or 0 if there is none.
Result<uint32_t> find_relation(Session& session, const std::string& quoted_name);

// For each unique index of a table, by OID, the names of its columns and their operators as in Column::equality.
using UniqueIndexes = std::map<uint32_t, std::map<std::string, std::string>>;
// Leaves out partial indexes and those on expressions.
Result<UniqueIndexes> read_unique_indexes(Session& session, uint32_t table_oid);

struct LayoutContext {
  const std::optional<ColumnCounts>& before_script;  // It is absent if there was no script.
  const std::set<schema::ObjectId>& text_columns;    // as in schema::Migration
  const std::vector<ColumnRule>& rules;
};

// Matches the columns of `changes` with those of the table that `names` describes. Returns nothing if the target has no
// such table.
//
// It locks the table against schema changes until the end of the transaction.
Result<std::optional<TableLayout>> read_layout(Session& session, const DiffTable& changes,
                                               const schema::TargetRelation& names, const LayoutContext& context);

}  // namespace helium::diff::merge
