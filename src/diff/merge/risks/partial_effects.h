// After a partial merge, the merge base is a copy of the earlier base with the merged part. It stands for a state of
// the branch that was merged, but that branch never had exactly this state. The copy also hides the merged changes,
// which may be the only signs of a migration. So each partial merge records its effects, and later merges use them to
// stop where one merge of everything would have stopped.
//
// The functions that take no session are pure.

#pragma once

#include <set>
#include <string>
#include <vector>

#include "diff/merge/risks/base_rows.h"
#include "diff/merge/risks/data_moves.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"

namespace helium::diff::merge {

// Returns the effects of the input and those of this merge, which must be a partial one without a migration.
std::vector<PartialEffect> list_partial_effects(const MergeInput& input, const Summary& summary,
                                                const schema::SchemaMerge& merge, const DataMoves& moves);

// The functions below return the texts of effects.

// Returns the moves whose rows the diff has, or whose rows the target has. Errors: those of the sessions.
std::vector<std::string> find_moves_of_source(const MergeInput& input, const Summary& summary,
                                              const schema::SchemaMerge& merge);
Result<std::vector<std::string>> find_moves_of_target(Session& target, BaseRows& base, const MergeInput& input,
                                                      const schema::SchemaMerge& merge);
// Returns the changes that both sides had made.
std::vector<std::string> find_earlier_shared_changes(const MergeInput& input, const Summary& summary);
// Returns the tables that have left a tree, if the diff updates or deletes rows of them or of that tree.
std::vector<std::string> find_removed_children(const MergeInput& input, const Summary& summary,
                                               const schema::SchemaMerge& merge);

// These include the signs that earlier merges have taken. Dropped data can have moved to any table, so those of the
// source also include the drops that the selection leaves out.
MigrationSigns find_signs_of_source(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge);
MigrationSigns find_signs_of_target(const MergeInput& input, const schema::SchemaMerge& merge,
                                    const SharedChanges& shared);

// A migration has written rows in the copy. If its branch has other rows there, then it has either changed them later,
// or has not run the same statements. This adds a risk of the kind "missed_rows" then. Errors: those of the sessions.
Status check_migrated_rows(Session& target, BaseRows& base, const MergeInput& input, const Summary& summary,
                           const schema::SchemaMerge& merge, Outcome& outcome);

// Adds a risk of the kind "missed_rows" if this merge's migration writes to a table whose rows were merged before.
void check_repeated_rows(const MergeInput& input, Outcome& outcome);

// Returns the OIDs in the target of the tables into which a migration has inserted rows in the copy.
std::set<uint32_t> find_tables_with_migrated_keys(const MergeInput& input, const schema::Comparison& in_target);

}  // namespace helium::diff::merge
