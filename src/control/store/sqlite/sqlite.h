// A connection to an SQLite database that several processes share. Commits are durable. Not thread safe.
//
// Errors: kNoSpace, kCorrupt, kTimeout if another writer blocks for too long, and otherwise kIo.
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <variant>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/result.h"

struct sqlite3;
struct sqlite3_stmt;

namespace helium::state {

using SqlValue = std::variant<int64_t, std::string>;

// One result row. Each call returns the next column, from left to right.
class SqlRow {
 public:
  explicit SqlRow(sqlite3_stmt* statement) : statement_(statement) {}
  int64_t number();
  std::string_view text();  // The view is valid as long as the row.

 private:
  sqlite3_stmt* statement_;
  int next_ = 0;
};

class Sqlite {
 public:
  Sqlite() = default;
  Sqlite(const Sqlite&) = delete;
  ~Sqlite() { close(); }

  // Opens the database. On a full disk, this object may get only a read-only copy, which lacks later commits. It must
  // then be opened again for each use (see can_write()).
  Status open(const std::filesystem::path& file, bool may_create);
  bool can_write() const;

  // Runs one statement and keeps it prepared. Pass the varying parts in `values`, one for each '?'.
  Status run(const std::string& sql, const std::vector<SqlValue>& values = {},
             const std::function<void(SqlRow)>& each_row = {});
  // Returns a consistent copy of the whole database, including changes that are only in its WAL, as the bytes of one
  // file.
  Result<Bytes> image();
  // Runs `work` in a transaction, and rolls it back on any error.
  Status transaction(bool writes, const std::function<Status()>& work);

 private:
  Status open_as(const std::string& name, int flags);
  Status open_copy();
  void close();
  Error last_error() const;

  std::string file_;
  sqlite3* db_ = nullptr;
  bool is_copy_ = false;
  uint64_t commits_ = 0;
  std::map<std::string, sqlite3_stmt*> prepared_;
};

}  // namespace helium::state
