// After a partial merge, the merge base is a copy of the earlier base with the merged part. It stands for a state of
// the branch that was merged, but that branch never had exactly this state. This code stops the merges in which that
// matters.

#pragma once

#include "diff/merge/risks/base_rows.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"

namespace helium::diff::merge {

// A migration has written rows in the copy. If its branch has other rows there, then it has either changed them later,
// or has not run the same statements. This adds a risk of the kind "missed_rows" then. Errors: those of the sessions.
Status check_migrated_rows(Session& target, BaseRows& base, const MergeInput& input, const Summary& summary,
                           const schema::SchemaMerge& merge, Outcome& outcome);

// Returns the OIDs in the target of the tables into which a migration has inserted rows in the copy. It is pure.
std::set<uint32_t> find_tables_with_migrated_keys(const MergeInput& input, const schema::Comparison& in_target);

}  // namespace helium::diff::merge
