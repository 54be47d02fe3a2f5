// The diff file: an SQLite database with the result of comparing two states (docs/formats/diff_file.md). It has a
// summary, named JSON documents such as the schema changes, and the changed rows. It never changes once it is written.
//
// A writer or a reader belongs to one thread at a time. Any number of readers may have the same file open.
//
// Errors: kNotFound, kNoSpace, kCorrupt, kUnsupportedVersion, and otherwise kIo.

#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "diff/file/database.h"
#include "diff/file/summary.h"

namespace helium::diff {

enum class Change { kInsert = 1, kUpdate = 2, kDelete = 3 };  // These numbers are stored.

std::string_view to_string(Change change);  // "insert", "update" or "delete"

// A changed row. Each line is in the format of copy_text.h, and has one field for each of DiffTable::columns.
struct RowChange {
  Change change = Change::kInsert;
  uint64_t count = 1;         // The number of equal rows. It is more than 1 only in a table without a key.
  std::string_view old_line;  // empty for an insert
  std::string_view new_line;  // empty for a delete
  int64_t id = 0;             // The reader sets this. It rises through the file, and serves as a cursor.
  // The reader sets this for an update whose new row may be another one that has reused the key.
  bool is_replaced = false;
  std::string_view old_address{},
      new_address{};  // The tuples of an update, while it is being paired. They are not stored.
};

class DiffWriter {
 public:
  // Starts to write PATH.tmp, which finish() renames to `path` and which the destructor otherwise removes. A file
  // cannot grow beyond `max_bytes` (kNoSpace), unless that is 0.
  static Result<std::unique_ptr<DiffWriter>> create(const std::filesystem::path& path, uint64_t max_bytes = 0);
  ~DiffWriter();

  // Stores a document under a name other than "summary", or replaces it.
  Status put_document(std::string_view name, const nlohmann::json& document);

  // Adds a row to the table that the next call of end_table() describes.
  Status add_row(const RowChange& row);
  int64_t next_row_id() const { return next_row_; }
  // Sets the id and the counts of `table` and adds it to the summary. It does nothing if the table has no rows.
  Status end_table(DiffTable table);
  // Removes the rows that were added after the last end_table().
  Status discard_table();

  Summary& summary() { return summary_; }  // The caller fills in everything except `tables`.
  // Writes the summary, and makes the file durable under its final name.
  Status finish();

 private:
  explicit DiffWriter(std::filesystem::path path) : path_(std::move(path)) {}
  std::filesystem::path temporary_path() const { return path_.string() + ".tmp"; }

  const std::filesystem::path path_;
  std::unique_ptr<Database> database_;
  Statement insert_row_;
  Summary summary_;
  DiffTable counts_;       // of the current table
  int64_t first_row_ = 1;  // the id of the current table's first row
  int64_t next_row_ = 1;
};

// Selects rows of one table. They are ordered by key, or by their text if the table has no key.
struct RowFilter {
  int64_t after_id = 0;          // Only rows with a higher RowChange::id.
  uint64_t offset = 0;           // Skips the table's first rows, whatever their change is. This takes no time.
  std::optional<Change> change;  // Only rows with this change.
  uint64_t limit = UINT64_MAX;
};

class DiffReader {
 public:
  static Result<DiffReader> open(const std::filesystem::path& path);
  // Like open(), but leaves summary() empty and RowChange::is_replaced false. Parsing it takes time in proportion to
  // the number of tables.
  static Result<DiffReader> open_without_summary(const std::filesystem::path& path);

  const Summary& summary() const { return summary_; }
  // Errors: kNotFound if the file has no such document.
  Result<nlohmann::json> document(std::string_view name) const;

  // Returns the SHA-256, in hexadecimal, of everything that a merge reads from the file. Two diffs of the same states
  // have the same digest, unless a server has lied. It reads all rows.
  Result<std::string> digest() const;

  // Calls `visit` for each selected row, until it returns false or an error. The lines are valid during that call.
  // Errors: kNotFound if there is no such table.
  Status read_rows(int64_t table_id, const RowFilter& filter,
                   const std::function<Result<bool>(const RowChange&)>& visit) const;

 private:
  DiffReader() = default;

  std::unique_ptr<Database> database_;
  Summary summary_;
  std::map<int64_t, int64_t> replaced_rows_;  // the end of each range of ids, by its first id
};

}  // namespace helium::diff
