// Finds the rows that a merge would lose because one side dropped a table or a column that the other side wrote to.

#pragma once

#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/file/diff_file.h"
#include "diff/merge/risks/base_rows.h"
#include "diff/merge/rows/conflict_log.h"
#include "diff/merge/locks.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"
#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

// Reads the base for the next two functions, and returns the locks that they need. The first script takes the same
// ones.
Result<std::vector<Lock>> prepare_checks_of_dropped_data(BaseRows& base, const schema::SchemaMerge& merge);

// Adds a conflict for each table or partition that the source dropped, and in which the target has rows that the base
// did not have. If rows of the base are missing there and may be in a related table, it adds the risk "changed_key".
// If they are missing and the merge leaves other tables out, it adds "missed_rows".
// No script may have run yet. Errors: those of the session and of the files.
Status check_tables_dropped_in_source(Session& session, const MergeInput& input, const DiffReader& diff,
                                      const schema::SchemaMerge& merge, ConflictLog& log, Outcome& outcome);

// Adds a conflict for each column that the source dropped, and whose values in the target are not those of the base.
// The same conditions and errors apply.
Status check_columns_dropped_in_source(Session& session, BaseRows& base, const schema::SchemaMerge& merge,
                                       ConflictLog& log, Outcome& outcome);

// Adds a conflict for a table that the source changed, and that the target does not have.
Status check_table_dropped_in_target(const DiffTable& changes, ConflictLog& log, Outcome& outcome);

}  // namespace helium::diff::merge
