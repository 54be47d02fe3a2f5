// Stops a merge that could destroy or misconvert the rows of an unlogged table. A branch starts with empty unlogged
// tables, and so do the base and the rehearsal. So only the schemas can show such a risk. It is pure.

#pragma once

#include "diff/file/summary.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"
#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

// Adds a risk of the kind "missed_rows" to `outcome`.
void check_unlogged_tables(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge,
                           Outcome& outcome);

}  // namespace helium::diff::merge
