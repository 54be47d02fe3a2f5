// The three-way merge of one row. It is pure. Values are equal if their text is equal, so it works for all types.

#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "diff/merge/rows/table_layout.h"

namespace helium::diff::merge {

enum class Choice { kSource, kTarget, kEdit };

std::string_view to_string(Choice choice);

struct Resolution {
  Choice choice = Choice::kTarget;
  std::map<std::string, Value> values;  // for kEdit, by column name
  std::string version;                  // It applies only to the conflict that has this version.
  // For kEdit, the side that decides the conflicting columns that `values` omits.
  Choice for_omitted = Choice::kTarget;
};

// Says what both sides did to a row.
struct Verdict {
  // The kind of conflict or of equal change (docs/internals/merge.md). It is empty if the row has neither.
  std::string_view kind;
  bool is_conflict = false;
  // These are positions in TableLayout::columns.
  std::vector<size_t> conflicting_columns;
  std::vector<size_t> equal_columns;  // Both sides changed them, and their rules decide.
};

Verdict judge_row(const TableLayout& table, const RowVersions& row);

// Returns the row that the target should have. A conflict needs a resolution, and other rows have none.
// Errors: kInvalid if the resolution edits a column that it may not edit.
Result<RowVersion> merge_row(const TableLayout& table, const RowVersions& row, const Verdict& verdict,
                             const Resolution* resolution);

// Returns 32 hex digits that depend only on the table's name and the row's key.
std::string conflict_id(const TableLayout& table, const RowVersions& row);
// Returns 16 hex digits that change when one of the three rows changes. The target's values of new columns do not
// count, because a script with a volatile default gives them other values in each run.
std::string conflict_version(const TableLayout& table, const RowVersions& row);
// Returns the first hex digits of a hash of `parts`.
std::string hash_values(const Values& parts, size_t digits);

}  // namespace helium::diff::merge
