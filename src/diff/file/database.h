// A thin wrapper around an SQLite database that one connection owns, for files that are written once or are temporary.
// It has no journal and never syncs, so it is fast, and a crash or an error leaves the file in an unknown state.
//
// An object belongs to one thread at a time. Errors: kNotFound, kNoSpace, kCorrupt, and otherwise kIo.

#pragma once

#include <cstdint>
#include <filesystem>
#include <initializer_list>
#include <memory>
#include <string>
#include <string_view>
#include <variant>

#include "common/base/result.h"

struct sqlite3;
struct sqlite3_stmt;

namespace helium::diff {

// A prepared statement. It must be destroyed before its database.
class Statement {
 public:
  using Parameter = std::variant<int64_t, std::string_view>;  // Text is bound as a blob, and is not copied.

  // Starts the statement again with these parameters. They must stay valid while the caller uses step().
  Status bind(std::initializer_list<Parameter> parameters);
  // Returns true if there is another row.
  Result<bool> step();
  // Binds the parameters and runs a statement that returns no rows.
  Status run(std::initializer_list<Parameter> parameters);

  // Return a column of the current row, counted from 0. The view is valid until the next step().
  int64_t number(int column) const;
  std::string_view text(int column) const;

 private:
  friend class Database;
  struct Finalize {
    void operator()(sqlite3_stmt* statement) const;
  };
  std::unique_ptr<sqlite3_stmt, Finalize> statement_;
};

class Database {
 public:
  static Result<std::unique_ptr<Database>> open_for_reading(const std::filesystem::path& path);
  // Creates a database and begins a transaction. With an empty path, the database is temporary: it stays in memory
  // while it is small, and otherwise uses an unlinked file in the directory that SQLITE_TMPDIR names. Sorting does the
  // same. The database cannot grow beyond `max_bytes`, unless that is 0.
  static Result<std::unique_ptr<Database>> create(const std::filesystem::path& path, uint64_t max_bytes = 0);
  Database(const Database&) = delete;
  ~Database();

  // Makes a long statement fail with kCanceled once `is_canceled` returns true.
  void cancel_when(bool (*is_canceled)());

  Status execute(const std::string& sql);  // Runs any number of statements.
  Result<Statement> prepare(const std::string& sql);
  Result<int64_t> query_number(const std::string& sql);  // Returns the first column of the first row.

 private:
  Database() = default;
  static Result<std::unique_ptr<Database>> open(const std::filesystem::path& path, int flags);

  sqlite3* db_ = nullptr;
};

// Makes SQLite open files by the names that it is given, for the whole process. It normally makes them absolute, which
// fails in a working directory whose parents this user cannot enter. Call it before any other use of SQLite.
void use_relative_database_paths();

}  // namespace helium::diff
