// Finds the changes of the source that a merge does not carry to the target. Those that are known to be changes block
// the merge, as risks of the kind "unmerged_changes". The others are listed in Outcome::not_merged. It is pure.

#pragma once

#include "diff/file/summary.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"
#include "diff/schema/raw_catalog.h"
#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

// Reports what the diff could not compare.
void check_compared_contents(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge,
                             Outcome& outcome);

// Reports the changes that a schema change of either side hides or gives another meaning
// (diff/schema/text_changes.h).
void check_ambiguous_text(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge,
                          Outcome& outcome);

// Names what depends on the tables of a partial undo, and is not restored with them.
void name_dependents(const Summary& summary, const schema::SchemaMerge& merge, Outcome& outcome);

// Compares the target after the scripts with the other three states. It sets the other members of `raw` itself.
void check_raw_catalogs(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge,
                        schema::RawMerge raw, Outcome& outcome);

// Reports the differences between the base after the migration and the source. There must be none.
void check_migrated_base(const schema::Comparison& comparison, const schema::RawCatalog& base,
                         const schema::RawCatalog& source, Outcome& outcome);

}  // namespace helium::diff::merge
