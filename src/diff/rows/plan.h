// Decides what a diff reads from two states, given their catalogs and the changed blocks. It is pure.

#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/result.h"
#include "diff/file/summary.h"
#include "diff/rows/changed_files.h"
#include "diff/rows/planted_bugs.h"
#include "diff/rows/relations.h"

namespace helium::diff::rows {

// A table, a partition or a sequence that both states have.
struct RelationMatch {
  uint32_t a = 0, b = 0;                     // OIDs
  std::vector<std::pair<int, int>> columns;  // the attnum in A and in B of each column that both have
};

struct PlanInput {
  const StateFacts& a;
  const StateFacts& b;
  const ChangedFiles& changes;
  std::vector<RelationMatch> matches;  // The members of extensions are added by name.
  std::vector<std::string> table_filters;
  // The OIDs of the tables whose schema the filters select, in each state. Their rows are compared even if no filter
  // names them or an ancestor, as after a rename of the root or a detachment.
  std::set<uint32_t> selected_in_a, selected_in_b;
  // The OIDs of the partitions that count as tables of their own instead of parts of their root, in each state.
  std::set<uint32_t> separate_in_a, separate_in_b;
  RowsBug planted_bug = RowsBug::kNone;
};

// What is read from one state. The strings are SQL.
struct SidePlan {
  std::string select_list;  // It has one expression for each of DiffTable::columns.
  // FROM items that together have all rows of the table. The full comparison reads only these.
  std::vector<std::string> all_rows;
  // The FROM items that a comparison by blocks must read completely.
  std::vector<std::string> whole_leaves;
};

// An ordinary table or a leaf partition of which only some blocks can differ.
struct LeafBlocks {
  std::string from_a, from_b;
  std::vector<BlockRange> blocks;
};

struct TablePlan {
  DiffTable table;
  SidePlan a, b;
  std::vector<LeafBlocks> leaves;
  // Only add_left_out_tables() sets these.
  size_t group = 0;              // of schema::TableGroups
  bool leaves_its_tree = false;  // It has another parent in B, or none, or is dropped there.
};

// An unlogged or foreign table that is in a tree. Any row may have moved into it.
struct UnreadTable {
  std::string name;            // the display name
  size_t group = 0;            // of schema::TableGroups
  bool may_lose_rows = false;  // The target of the merge or undo may have rows in it that B has in another table.
};

struct SequencePlan {
  std::optional<Relation> a;
  Relation b;
};

struct Plan {
  std::vector<TablePlan> tables;        // ordered by schema and name
  std::vector<SequencePlan> sequences;  // those that may differ
  std::vector<NotCompared> not_compared;
  // See left_out_tables.h.
  std::vector<TablePlan> left_out;
  std::vector<UnreadTable> unread;
};

// Errors: kNotFound if a table filter selects nothing.
Result<Plan> make_plan(const PlanInput& input);

}  // namespace helium::diff::rows
