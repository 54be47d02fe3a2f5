// Turns the rows that were read from two states into changed rows. Equal rows cancel each other, and the rest are
// paired by key.
//
// The rows go to a temporary SQLite database, which sorts them, so the memory stays below about 50 MB plus a few rows.
// Errors: those of database.h, and kInvalid for a line with the wrong number of fields. It is not thread safe.

#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "diff/file/database.h"
#include "diff/file/diff_file.h"
#include "diff/rows/planted_bugs.h"

namespace helium::diff::rows {

enum class Side { kA, kB };

class RowPairing {
 public:
  // `key` has the positions of the key's columns, and is empty for a table without a key.
  RowPairing(size_t column_count, std::vector<size_t> key, RowsBug planted_bug = RowsBug::kNone)
      : column_count_(column_count), key_(std::move(key)), bug_(planted_bug) {}

  // `line` is in the format of copy_text.h. `address` is only passed on.
  Status add(Side side, std::string_view line, std::string_view address = "");

  // Passes each changed row to `emit`. The rows are ordered by key, with non-negative integers in numeric order. Keys
  // are compared by their text, so a key that changes from 1.0 to 1.00 gives a delete and an insert.
  // Two equal rows with different addresses give an update with a negative id, which is for read_line().
  // An insert has the address of one of its equal rows in B.
  Status finish(const std::function<Status(const RowChange&)>& emit);
  Result<std::string> read_line(int64_t id);

 private:
  const size_t column_count_;
  const std::vector<size_t> key_;
  const RowsBug bug_;
  std::unique_ptr<Database> database_;  // The first row creates it.
  Statement insert_;
  std::string sort_key_;
};

}  // namespace helium::diff::rows
