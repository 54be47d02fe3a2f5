// SqlSession runs SQL for a tool, over PostgreSQL's protocol 3.0. It does not trust the server, and bounds the memory
// and the time of every call. Only one thread at a time may use a session.
// Source: PostgreSQL 18 documentation, chapter "Frontend/Backend Protocol".
#pragma once

#include <functional>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "common/walclient/pg_socket.h"

namespace helium::mcp {

inline constexpr size_t kRowsMax = 1000;          // For all statements of one call together.
inline constexpr size_t kValueBytesMax = 10'000;  // A longer value is cut.
inline constexpr size_t kResultBytesMax = 1 << 20;
inline constexpr uint32_t kMessageBytesMax = 16 << 20;  // A larger row ends the session.

// Collects the server's responses to one query, within the limits above. Does no I/O.
class SqlResults {
 public:
  void add(char type, ByteView payload);

  // One object for each statement: "command", and for those that return rows, "columns", "rows" and "row_count". Values
  // are text or null. "rows_truncated" and "values_truncated" are present and true if a limit applied.
  nlohmann::json statements = nlohmann::json::array();
  nlohmann::json notices = nlohmann::json::array();
  nlohmann::json error;  // Null, or "sqlstate", "message", and perhaps "detail" and "hint".
  bool is_in_transaction = false;

 private:
  nlohmann::json& current_statement();
  void add_row(const std::vector<std::optional<std::string_view>>& values);

  bool has_open_statement_ = false;
  size_t rows_ = 0, bytes_ = 0;
};

class SqlSession {
 public:
  struct Login {
    std::string role, database, password;
    bool hides_secrets = false;  // As in the session's ticket (control/features/people/sql_tickets.h).
  };
  // `connect` opens a blocking socket to the server. It is called again to cancel a query. Errors: kInvalid with
  // PostgreSQL's message if it rejects the login, and others if the server is not available.
  static Result<SqlSession> log_in(std::function<Result<Fd>()> connect, const Login& login);
  SqlSession(SqlSession&&) = default;
  ~SqlSession();

  // Without `parameters`, `sql` may have several statements, which run in one transaction unless they control
  // transactions themselves. With them, even with none, it must be one statement. After `timeout`, the query is
  // canceled. An error of the SQL is part of the results. This function fails only if the session is lost.
  using Parameters = std::vector<std::optional<std::string>>;
  Result<SqlResults> run(const std::string& sql, const std::optional<Parameters>& parameters, Timeout timeout);

 private:
  SqlSession(std::function<Result<Fd>()> connect, Fd socket);
  Result<walclient::PgSocket::Message> receive_login_message();
  Status authenticate_with_scram(const std::string& password);
  void cancel();

  std::function<Result<Fd>()> connect_;
  std::unique_ptr<walclient::PgSocket> socket_;
  Bytes cancel_key_;
};

}  // namespace helium::mcp
