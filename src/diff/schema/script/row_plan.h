// Decides how the script of `diff --sql` writes the rows without violating a constraint on the way. It is pure.
//
// The script deletes rows under the schema of A, with referencing tables first. It updates and inserts rows after the
// first migration script, with referenced tables first. A foreign key for which that order is not enough is dropped and
// added again. An update that could violate a unique index on the way is written as a delete and an insert.

#pragma once

#include <cstddef>
#include <set>
#include <string>
#include <vector>

#include "diff/file/summary.h"
#include "diff/schema/matching.h"

namespace helium::diff::schema {

// These take a column that A has. If only A has the table, the diff stores its columns as if they were those of B.
inline const std::string& old_name_of(const DiffColumn& column) {
  return column.old_name.empty() ? column.name : column.old_name;
}
inline const std::string& old_type_of(const DiffColumn& column) {
  return column.old_name.empty() ? column.type : column.old_type;
}

// A table of the diff, and what the script does to its rows.
struct TableWork {
  const DiffTable* table = nullptr;
  ObjectId a = kNone, b = kNone;  // They are also absent for the table of an extension.
  bool is_skipped = false;        // The migration drops the table.
  bool reinserts_all = false;
  std::vector<bool> forces_reinsert;  // by column
  std::vector<bool> prints_names;     // By column. The text of its values in A depends on the search path.

  // note_update() sets these.
  bool has_reinserts = false;
  std::vector<bool> is_updated;  // by column

  bool is_reinserted(const Values& old_row, const Values& new_row) const;
  void note_update(const Values& old_row, const Values& new_row);
  bool has_deletes() const { return !is_skipped && (table->deleted != 0 || has_reinserts); }
  bool has_inserts() const { return table->inserted != 0 || has_reinserts; }
};

// Partitions whose rows are set aside while the partition tree changes.
struct MovedPartitions {
  ObjectId root = kNone;         // of A
  std::vector<ObjectId> leaves;  // of A
};

// If the script does not know the rows, a partition that leaves its tree takes its rows along.
std::vector<MovedPartitions> find_moved_partitions(const Comparison& comparison, bool knows_rows);

TableWork plan_table(const Comparison& comparison, const CatalogIndex& a_index, const CatalogIndex& b_index,
                     const DiffTable& table, ObjectId a, ObjectId b, const std::vector<MovedPartitions>& moved);

struct RowPlan {
  std::vector<size_t> order;               // positions in the list of tables, with referenced tables first
  std::set<ObjectId> dropped_constraints;  // of A
  std::set<ObjectId> written_tables;       // of A, with their partitions
};

// Call this after note_update() has seen all updates.
RowPlan plan_rows(const Comparison& comparison, const std::vector<TableWork>& tables,
                  const std::vector<MovedPartitions>& moved);

}  // namespace helium::diff::schema
