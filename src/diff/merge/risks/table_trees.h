// Finds what a merge would miss if tables have joined or left a partitioned table or an inheritance tree. A statement
// for a parent reaches the tables that are in its tree at that time, and the schemas do not show that time. It is pure.

#pragma once

#include <cstdint>
#include <set>

#include "diff/file/summary.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"
#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

// Adds a risk of the kind "missed_rows" to `outcome` if one side has changed a tree and the other side its columns, or
// if a detached partition may keep a change of rows from reaching them.
void check_table_trees(const MergeInput& input, const Summary& summary, const schema::SchemaMerge& merge,
                       Outcome& outcome);

// Returns the OIDs of the base's tables whose rows `changes` count as. That is the table itself, unless it is new or
// dropped, and the ancestors of a partition or a new child. `source` compares the base with the source.
std::set<uint32_t> find_written_base_tables(const schema::Comparison& source, const DiffTable& changes);

// Returns the OIDs that the target has for the roots of a table's partition trees in the base and in the source. A root
// that the target lacks is 0. The source must have the table.
std::set<uint32_t> find_roots_in_target(const schema::SchemaMerge& merge, const DiffTable& changes);

}  // namespace helium::diff::merge
