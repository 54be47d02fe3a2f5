// Handles the tables that the target has dropped and created again. Their columns are paired only by their present
// names, so a change of the source could reach another column than it was meant for. MissedRows checks the source's
// rows, because such columns count as converted. It is pure.

#pragma once

#include <set>

#include "diff/file/summary.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"
#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

// Adds a risk of the kind "missed_rows" to `outcome` if the source has created, changed or dropped an object that is a
// part of such a table or depends on it.
void check_tables_created_again(const MergeInput& input, const schema::SchemaMerge& merge, Outcome& outcome);

// Returns those of these tables, as objects of the target, that the merge changes and that an accepted risk of
// `outcome` names. The risk also names a table if the source has written only to others, but nobody has reviewed its
// columns then.
std::set<schema::ObjectId> find_accepted_tables(const MergeInput& input, const Summary& summary,
                                                const schema::SchemaMerge& merge, const Outcome& outcome);

}  // namespace helium::diff::merge
