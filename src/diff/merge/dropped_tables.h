// Finds the rows that a merge would lose because one side dropped a table or a column that the other side wrote to.

#pragma once

#include <string>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/file/diff_file.h"
#include "diff/merge/conflict_log.h"
#include "diff/merge/outcome.h"
#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

// Adds a conflict for each table or partition that the source dropped, and in which the target has rows that the base
// did not have. It checks only `altered_tables` (schema::Migration), which must be locked, and which no script may have
// changed yet. Errors: those of the session and of the files.
Status check_tables_dropped_in_source(Session& session, const DiffReader& diff, const schema::Comparison& comparison,
                                      const schema::SchemaMerge& merge, const std::vector<std::string>& altered_tables,
                                      ConflictLog& log, Outcome& outcome);

// Adds a conflict for each column that the source dropped, and whose values in the target are not those of the base.
// The same conditions and errors apply.
Status check_columns_dropped_in_source(Session& session, const schema::Comparison& comparison,
                                       const schema::SchemaMerge& merge, ConflictLog& log, Outcome& outcome);

// Adds a conflict if the source inserted or updated rows of a table that the target does not have.
Status check_table_dropped_in_target(const DiffTable& changes, ConflictLog& log, Outcome& outcome);

}  // namespace helium::diff::merge
