// Generates the SQL that stages, compares and writes the rows of one table. It is pure.
//
// The stage is a temporary table with one row for each change. With i as a position in TableLayout::columns, it has:
//
// | column | contents |
// | --- | --- |
// | id | RowChange::id |
// | op | 'i' for an insert, 'u' for an update, 'd' for a delete, or 'r' for a replaced row with equal values |
// | copies | the number of equal rows. Only a table without a key has this column. |
// | old_hash, new_hash | hashes of the row's values without its key. Only a table with a key has these columns. |
// | is_replaced | RowChange::is_replaced, also only with a key |
// | old_i | the base's value as text. A key column does not have it. |
// | new_i | the source's value, or the key, in the target's type |
//
// In an update, both values of a column that the source did not change are NULL. Old values are text because the
// comparison uses text: many types have no equality operator, and others have one that ignores some differences.
//
// All functions and non-standard operators are qualified, because the write runs with the application's search_path.

#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "diff/merge/rows/table_layout.h"

namespace helium::diff::merge {

class RowSql {
 public:
  // `number` makes the names of the temporary tables unique. `table` must outlive this object.
  RowSql(const TableLayout& table, size_t number);

  const std::string& stage() const { return stage_; }
  std::string target() const;  // the table's name, with ONLY unless it is partitioned

  std::string create_stage() const;
  std::string analyze_stage() const;
  std::string drop_stage() const;

  // Rewrites the old values of a column as the text that they have in the target's type. It reads them in `old_type`
  // and casts them, or reads them in the target's type if that is empty. The target must have printed `old_type`.
  std::string convert_old_values(size_t column, const std::string& old_type) const;
  // Marks a column as unchanged in the updates in which only its type had changed.
  std::string clear_unchanged(size_t column) const;
  std::string delete_empty_updates() const;

  // If the type of a key changes its text, the diff has a delete and an insert for a row, and both get the same key in
  // the stage. The first statement returns a row if two changes have the same key. The second one removes each such
  // pair that changes no value, and returns the numbers of removed deletes and inserts.
  std::string find_repeated_key() const;
  std::string delete_empty_pairs() const;

  // Locks the rows that will be updated or deleted, and returns their number.
  std::string lock_rows() const;
  // Returns "FROM ... WHERE ..." for the rows `t` that will be deleted, or will get another value in these columns.
  std::string rows_losing_values(const std::vector<std::string>& names) const;

  // Returns a row if the target lacks a row that the source deleted.
  std::string find_row_deleted_by_both() const;
  // Returns a row if the target has the values of such a row under another key. It considers
  // only the rows t that meet the condition.
  std::string find_row_with_other_key(const std::string& condition) const;
  // Returns a row if the target has changed a row whose values the source has moved to another key. If the source has
  // inserted rows into a related table, any row that it has deleted counts as moved.
  std::string find_change_of_moved_row(bool has_inserts_elsewhere) const;
  // Selects the id of each update whose row the target lacks.
  std::string select_updates_of_missing_rows() const;
  // Selects 0 and all columns of the target's rows. `condition` limits them as above.
  std::string select_rows_where(const std::string& condition) const;
  // Selects the id and all columns of the target's row for each update that is_replaced. The id has the name ctid,
  // which no column can have.
  std::string select_replaced_rows() const;
  // The WAL record of an update shows this lock, which tells later merges that the row was replaced.
  std::string lock_replaced_rows() const;
  // Selects old_hash, all columns and the xmin of the target's row for each update and delete.
  std::string select_updated_rows() const;
  // Selects the distinct values that these columns get in the changes that write any of them. It leaves out those with
  // a NULL.
  std::string select_written_values(const std::vector<size_t>& columns) const;
  // Returns a row if the source has taken the values of these columns from one row, and given them to another.
  std::string find_values_that_changed_rows(const std::vector<size_t>& columns) const;

  // Selects the staged changes that cannot be applied as they are, because the target's row differs from the base.
  // The result has the stage's ctid, id, whether the target has the row, all columns of that row, old_i and new_i of
  // each converted column, and the result of each computed rule. `is_updated` tells for each column whether any staged
  // update changes it.
  std::string select_diverged(const std::vector<bool>& is_updated, bool has_deletes) const;

  // Selects the id of each staged insert whose key the target has too.
  std::string select_inserts_of_existing_keys() const;

  // For a table without a key: creates a second temporary table that has a row of the target for each row to delete.
  std::string find_rows_to_delete() const;
  // Returns one row: the number of rows that the statement above did not find, and the lowest id of those changes.
  std::string count_missing_rows() const;

  // These return statements without RETURNING.
  std::string delete_rows() const;
  std::string update_rows(const std::vector<bool>& is_updated) const;
  std::string insert_rows() const;

 private:
  std::string keys_match() const;
  std::string all_target_values() const;
  std::string key_texts(const std::string& alias) const;

  const TableLayout& table_;
  std::string stage_;
};

// Returns an expression for the text that the type's output function gives, or NULL. A cast to text is not enough: it
// differs for boolean, inet and char(n), and users can define it for their own types.
std::string output_text(const std::string& expression);

}  // namespace helium::diff::merge
