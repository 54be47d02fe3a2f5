// The changes of one table on their way into the target, in a temporary table (row_sql.h).
//
// Most changes find the target's row as it was in the base. They never leave the server again: one join finds the
// others. Those are read in batches and decided by row_decision.h, and the result replaces them in the stage. Memory
// therefore does not depend on the number of rows.
//
// It belongs to the session's thread and to one transaction. Errors: those of the session and of the files, and
// kCorrupt for a row of the diff file that has the wrong number of fields.

#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/file/diff_file.h"
#include "diff/merge/rows/conflict_log.h"
#include "diff/merge/locks.h"
#include "diff/merge/outcome.h"
#include "diff/merge/rows/row_sql.h"
#include "diff/merge/rows/table_layout.h"

namespace helium::diff::merge {

class StagedTable {
 public:
  // The session and the reader must outlive this object. `changes` is a table of the reader's summary.
  StagedTable(Session& session, const DiffReader& diff, const DiffTable& changes, TableLayout layout);
  StagedTable(const StagedTable&) = delete;

  // Copies the changes to the server. It does not read the target's rows.
  Status stage();
  // Returns the lock on the target's rows that decide() needs, if it needs one.
  std::optional<Lock> row_lock();
  // If the table has no key, this finds and locks the rows to delete. It must precede decide().
  // Errors: also kTimeout if another transaction changed them meanwhile.
  Status lock_rows_without_key();
  int64_t missing_rows() const { return missing_rows_; }  // the number of those that it has not found
  // Compares the changes with the target's rows. Afterwards the stage has what must be written. A resolution that is
  // not valid is added to `problems`. Errors: also kTimeout if another transaction changed rows that were not yet
  // locked.
  Status decide(ConflictLog& log, std::vector<Problem>& problems);

  // Returns the base's and the source's row of a staged change. It does not use the session.
  Result<RowVersions> read_change(int64_t id) const;
  // Passes these of DiffTable::columns for each inserted or updated row that has no NULL in them.
  Status read_new_values(const std::vector<size_t>& positions, const std::function<Status(Values)>& visit) const;
  // Takes a row of RowSql::select_updated_rows(). A value whose type has changed may count as different.
  bool differs_from_base(const Row& updated) const;

  bool is_in_partial_diff() const { return !diff_.summary().table_filters.empty(); }
  bool has_replaced_rows() const { return has_replaced_rows_; }  // See RowChange::is_replaced.

  const DiffTable& changes() const { return changes_; }
  const TableLayout& layout() const { return layout_; }
  const RowSql& sql() const { return sql_; }
  const TableOutcome& outcome() const { return outcome_; }
  const std::vector<bool>& is_updated() const { return is_updated_; }  // for each column of the layout

 private:
  Status read_changes(const RowFilter& filter, const std::function<Result<bool>(const RowChange&)>& visit) const;
  Status stage_change(const RowChange& change, std::string& line);
  Status lock_again(int64_t expected_rows);
  Status convert_column(size_t column);
  Status remove_empty_pairs();
  Status decide_rows_with_key(ConflictLog& log, std::vector<Problem>& problems);
  Status decide_rows_without_key(ConflictLog& log);
  Result<RowVersions> read_diverged(const Row& diverged) const;
  Result<RowVersion> decide_row(const RowVersions& row, ConflictLog& log, std::vector<Problem>& problems);
  std::string replacement_line(int64_t id, const RowVersions& row, const RowVersion& merged);

  Session& session_;
  const DiffReader& diff_;
  const DiffTable& changes_;
  const TableLayout layout_;
  const RowSql sql_;
  TableOutcome outcome_;
  std::vector<bool> is_updated_;
  std::vector<size_t> dropped_positions_;  // in DiffTable::columns
  // How many values the source wrote to each of those columns.
  std::map<std::string, int64_t> values_of_dropped_columns_;
  int64_t locked_rows_ = 0, missing_rows_ = 0, first_missing_id_ = 0;
  size_t longest_line_bytes_ = 1;
  bool has_repeated_key_ = false, has_replaced_rows_ = false;
};

}  // namespace helium::diff::merge
