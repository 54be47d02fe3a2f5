// Turns the changed rows of one table into INSERT, UPDATE and DELETE statements. It is pure.

#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "diff/schema/script/row_plan.h"

namespace helium::diff::schema {

// Each function appends complete statements to `out`. Rows that share a statement are held back until about 1 MB has
// accumulated, or until flush(), which the caller must call before it changes from one kind of statement to another.
class RowStatements {
 public:
  // `work` and `out` must outlive this object.
  RowStatements(const TableWork& work, std::string& out) : work_(work), table_(*work.table), out_(out) {}

  // Uses the names and types of A. Without a key, it deletes `count` of the rows that have these values as text.
  void remove(const Values& old_row, uint64_t count);
  // These use the names and types of B.
  void update(const Values& old_row, const Values& new_row);
  void insert(const Values& new_row);
  void flush();
  // Returns the number of rows that the statements so far delete, update or insert.
  uint64_t written_rows() const { return written_rows_; }

 private:
  std::string table_name(const Relation& relation) const;
  std::string key_condition(const Values& row, bool in_a) const;
  void hold(std::string row, bool is_insert);

  const TableWork& work_;
  const DiffTable& table_;
  std::string& out_;
  std::vector<std::string> held_;
  uint64_t written_rows_ = 0;
  size_t used_bytes_ = 0;
  bool holds_inserts_ = false;
};

// Returns an expression for the text that text_of_column() gives for a value of A, in the column at this position.
std::string text_of_old_value(const TableWork& work, size_t position, const Value& value);

}  // namespace helium::diff::schema
