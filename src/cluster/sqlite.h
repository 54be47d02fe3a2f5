// A connection to an SQLite database whose commits are durable, and which several processes use. Not thread safe.
//
// Errors: kNoSpace, kCorrupt, kTimeout when another writer does not end, else kIo.
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

struct sqlite3;
struct sqlite3_stmt;

namespace helium::cluster {

using SqlValue = std::variant<int64_t, std::string>;

// Columns are taken from left to right.
class SqlRow {
 public:
  explicit SqlRow(sqlite3_stmt* statement) : statement_(statement) {}
  int64_t number();
  std::string_view text();  // lives as long as the row

 private:
  sqlite3_stmt* statement_;
  int next_ = 0;
};

class Sqlite {
 public:
  Sqlite() = default;
  Sqlite(const Sqlite&) = delete;
  ~Sqlite() { close(); }

  // On a full disk it may be open for reading only: see can_write().
  Status open(const std::filesystem::path& file, bool may_create);
  bool can_write() const;

  // One statement, which stays prepared: what varies goes into `values`, one for each '?'.
  Status run(const std::string& sql, const std::vector<SqlValue>& values = {}, const std::function<void(SqlRow)>& each_row = {});
  // The whole database at one moment, with what is only in its log, as the content of one file.
  Result<Bytes> image();
  // All of `work` or, after any error, none.
  Status transaction(bool writes, const std::function<Status()>& work);

 private:
  Status open_as(const std::string& name, int flags);
  void close();
  Error last_error() const;

  std::string file_;
  sqlite3* db_ = nullptr;
  uint64_t commits_ = 0;
  std::map<std::string, sqlite3_stmt*> prepared_;
};

}  // namespace helium::cluster
