// Finds the resolution of each conflict, counts it, and writes it to the report file. It belongs to one thread.
//
// Errors: those of the report file.

#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "common/base/result.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"
#include "diff/merge/rows/row_decision.h"
#include "diff/merge_report/merge_report.h"

namespace helium::diff::merge {

// A conflict that concerns a whole table.
struct TableConflict {
  std::string_view kind;
  int64_t count = 0;                  // of the rows concerned
  std::string fingerprint;            // It changes when those rows change.
  std::optional<Choice> only_choice;  // Any other choice leaves the conflict unresolved.
  RowVersion example;                 // one of the rows in the base
  // The column, if the conflict concerns only one. The count is then not a part of the conflict's version.
  std::string column;
  bool allows_default = true;  // If it is false, only a resolution with the conflict's id counts.
};

class ConflictLog {
 public:
  static constexpr size_t kMaxValueBytes = 16 << 10;  // The report has only the start of a longer value.
  static constexpr int64_t kMaxEqualChanges = 1000;   // for each table. Further ones are only counted.

  // `input` must outlive the log.
  static Result<ConflictLog> create(const MergeInput& input);

  // These return the resolution, or nothing if the conflict is unresolved.
  Result<std::optional<Resolution>> add_conflict(const TableLayout& table, const RowVersions& row,
                                                 const Verdict& verdict, TableOutcome& counts);
  Result<std::optional<Resolution>> add_conflict(const TableLayout& table, const TableConflict& conflict,
                                                 TableOutcome& counts);
  // `count` is the number of rows in which the source has written to the column. If the target has a new column with
  // that name and type, the choice "source" writes them there. The default choice never does that.
  Status add_column_dropped_in_target(const TableLayout& table, const std::string& column, int64_t count,
                                      TableOutcome& counts);
  // Returns true if that conflict has the resolution "source". The merge must know that before it stages the table.
  bool writes_to_new_column(const std::string& table_name, const std::string& column, int32_t new_number) const;

  Status add_equal_change(const TableLayout& table, const RowVersions& row, const Verdict& verdict,
                          TableOutcome& counts);

  // Returns the problem that the unresolved conflicts are, if there are any.
  std::optional<Problem> problem() const;
  // Returns the ids of the given resolutions that have decided no conflict so far.
  std::vector<std::string> unused_resolutions() const;
  // Call this when all conflicts are resolved. It returns true if a conflict has ended whose resolution discarded or
  // replaced the source's change. The merge would now write that change.
  Result<bool> has_lost_resolution() const;
  Status finish() { return writer_->finish(); }

 private:
  explicit ConflictLog(const MergeInput& input) : input_(&input) {}
  Result<std::optional<Resolution>> resolve(nlohmann::json entry, const std::string& id, const std::string& version,
                                            bool allows_default, TableOutcome& counts);

  const MergeInput* input_;
  std::unique_ptr<MergeReportWriter> writer_;
  std::optional<MergeReport> reviewed_;
  std::set<std::string> used_;  // the ids of given resolutions
  int64_t conflicts_ = 0, unresolved_ = 0;
  bool has_serial_keys_ = false;
};

}  // namespace helium::diff::merge
