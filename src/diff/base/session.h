// A connection to PostgreSQL through libpq, for a server that may be hostile.
//
// The session starts with fixed settings, which override those of the role and the database:
// - search_path is "pg_catalog, pg_temp", so unqualified functions, operators and types are PostgreSQL's own, and
//   pg_get_*def() and format_type() qualify all other names.
// - The text of a value does not depend on the server's defaults: UTF8, ISO dates in UTC, "postgres" intervals, exact
//   floats, hexadecimal bytea, the C locale for money, and standard_conforming_strings.
// - row_security is off, so a query fails if a policy would hide rows.
// - There are no statement, lock, idle or transaction timeouts, and JIT is off.
//
// Every call that waits returns kCanceled soon after is_canceled() (job.h) becomes true. It first sends a cancel
// request and closes the connection, so the server rolls back an open transaction.
//
// Errors: kInvalid if the server reports an error in a statement (see last_error()), or a result is too large.
// kUnavailable if the connection fails or is lost. kCanceled. A session belongs to one thread at a time.

#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/result.h"
#include "diff/file/copy_text.h"

struct pg_conn;
struct pg_result;

namespace helium::diff {

// The fields of an error that the server reported. A field that it did not send is empty.
struct SqlError {
  std::string sqlstate, message, detail, hint, schema, table, column, constraint;
  int position = 0;  // in characters of the statement, counted from 1
};

// A result row. The accessors give an empty string, 0 or false for NULL, for a column that does not exist, and for text
// of the wrong form, so that no response can crash the caller.
struct Row {
  Values values;

  bool is_null(size_t column) const { return column >= values.size() || !values[column]; }
  Value value(size_t column) const { return is_null(column) ? std::nullopt : values[column]; }
  const std::string& text(size_t column) const;
  int64_t number(size_t column) const;
  uint32_t oid(size_t column) const { return static_cast<uint32_t>(number(column)); }
  bool boolean(size_t column) const { return text(column) == "t"; }
};

class Session {
 public:
  static constexpr size_t kMaxResultBytes = 256 << 20;  // for query()

  // Connects. `parameters` is an object of libpq's keywords, such as host, port, dbname, user, password, options and
  // sslmode, with strings or numbers as values, or it is one connection string. The error is kInvalid if the role
  // may not log in or connect to the database.
  static Result<std::unique_ptr<Session>> connect(const nlohmann::json& parameters);
  // Makes every later connect() of this process fail with kInvalid if the role is a superuser or can become one. The
  // tenant's triggers, defaults and constraints would otherwise run with those rights.
  static void refuse_superusers();
  Session(const Session&) = delete;
  ~Session();

  int major_version() const;  // such as 17

  // Runs any number of statements and discards their rows. Returns the number of rows that the last one affected.
  Result<uint64_t> execute(const std::string& sql);
  // Runs one statement with parameters $1, $2, ... in text form, and returns all its rows.
  Result<std::vector<Row>> query(const std::string& sql, const Values& parameters = {});
  // Like query(), but it is an error if there is not exactly one row.
  Result<Row> query_one(const std::string& sql, const Values& parameters = {});
  // Like query(), but it keeps only one row in memory. `visit` must not use this session. If it returns an error, the
  // connection is closed, and that error is returned.
  Status for_each_row(const std::string& sql, const Values& parameters, const std::function<Status(Row&)>& visit);

  // Runs COPY ... TO STDOUT, and passes each line without its newline. `visit` is as for for_each_row().
  Status copy_out(const std::string& sql, const std::function<Status(std::string_view line)>& visit);
  // These run COPY ... FROM STDIN. copy_line() adds the newline and buffers the data, so the server's errors appear
  // only in end_copy(), which returns the number of rows.
  Status begin_copy(const std::string& sql);
  Status copy_line(std::string_view line);
  Result<uint64_t> end_copy();

  // Sets the fixed settings again. Call it after SQL of the user, which may have changed them.
  Status restore_settings();

  // Describes the error of the last statement. The sqlstate is empty if the server reported none.
  const SqlError& last_error() const { return last_error_; }
  bool is_in_transaction() const;  // It is also true in a failed transaction.

 private:
  struct Clear {
    void operator()(pg_result* result) const;
  };
  using ResultPointer = std::unique_ptr<pg_result, Clear>;

  Session() = default;
  Status start_statement();
  Status wait_for_socket(short events);
  Status flush();
  Status receive();
  Result<ResultPointer> next_result();
  Result<uint64_t> finish_statement(const std::function<Status(Row&)>& visit = {});
  Status start_copy(const std::string& sql, int expected_status);
  Status send_copy_buffer();
  std::unexpected<Error> record_error(const pg_result* result);
  std::unexpected<Error> lost_connection();
  std::unexpected<Error> abandon(Error error);

  pg_conn* connection_ = nullptr;
  int major_version_ = 0;
  SqlError last_error_;
  std::string copy_buffer_;
};

}  // namespace helium::diff
