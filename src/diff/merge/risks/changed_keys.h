// Finds rows whose key may not identify them. A diff pairs rows by their key, so it shows a changed key as a delete and
// an insert, or as an update of an unrelated row. Merging those could duplicate a row, or join two of them.

#pragma once

#include <list>
#include <set>
#include <string>
#include <vector>

#include "diff/merge/merge_input.h"
#include "diff/merge/migration.h"
#include "diff/merge/outcome.h"
#include "diff/merge/risks/base_rows.h"
#include "diff/merge/rows/staged_table.h"

namespace helium::diff::merge {

// Rows may have moved between a selected table and one that the diff leaves out. The names are display names.
struct PartialMove {
  std::string selected, left_out;
  bool is_in_schema = false;  // The selected table leaves its tree, which a merge without rows does too.
  bool is_unread = false;     // The other table is unlogged or foreign, so no diff can have its rows.
};

// These add risks of the kind "changed_key" to `outcome`.

// The tables must be locked, also those without a key, and not decided yet. The result is incomplete if
// base.is_missed() afterwards. Errors: those of the session and of the diff file.
Status check_changed_keys(Session& session, BaseRows& base, const MergeInput& input, const schema::SchemaMerge& merge,
                          const std::list<StagedTable>& tables, Outcome& outcome);

// A merge of only the selected table would take the delete of a moved row without its insert, or the reverse. It is
// pure.
void check_partial_moves(const MergeInput& input, const std::vector<PartialMove>& moves, Outcome& outcome);

// A table that this merge's migration or an earlier partial merge has removed from its parent is no longer related to
// the others in the base. It is pure.
void check_removed_children(const MergeInput& input, const std::vector<RemovedChild>& of_migration,
                            const std::vector<std::string>& of_earlier_merges, Outcome& outcome);

// A migration's new rows can get other serial keys in the target than they had in the source. This checks that the
// source's other rows neither change nor refer to such rows. `tables_with_inserts` are OIDs in `target`. It is pure.
void check_keys_of_migration(const MergeInput& input, const schema::Catalog& target,
                             const std::set<uint32_t>& tables_with_inserts, const std::list<StagedTable>& tables,
                             Outcome& outcome);

}  // namespace helium::diff::merge
