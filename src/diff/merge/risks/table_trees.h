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

// The OIDs in the source of the partitions that have inserted or updated rows of a partitioned table of the diff.
struct WrittenPartitions {
  std::set<uint32_t> inserted, updated;
};

// Adds a risk of the kind "missed_rows" to `outcome` if one side has changed a tree and the other side its columns or
// constraints, or if a table that has left its tree may keep a change of rows from reaching them.
void check_table_trees(const MergeInput& input, const Summary& summary, const WrittenPartitions& partitions,
                       const schema::SchemaMerge& merge, Outcome& outcome);

// Returns the OIDs of the base's tables whose rows `changes` count as. That is the table itself, unless it is new or
// dropped, and the ancestors of a partition or a new child. `source` compares the base with the source.
std::set<uint32_t> find_written_base_tables(const schema::Comparison& source, const DiffTable& changes);

}  // namespace helium::diff::merge
