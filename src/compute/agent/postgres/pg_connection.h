// PgConnection is a client connection from compute_ctl to its own PostgreSQL, through the Unix socket in the endpoint's
// directory. It supports only simple queries and trust authentication. It does not use libpq, whose 25 libraries would
// have to be linked at each start. The session has the settings from common/pg/admin_session.h and no encoding
// conversion. A result over 64 MB ends it with an error.
// Errors: kUnavailable if it cannot connect. kInternal, with PostgreSQL's message, if a statement fails.
// Threads: one at a time.

#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "common/walclient/pg_socket.h"

namespace helium::agent {

class PgConnection {
 public:
  // Logs in as cloud_admin. Only the port of `address` is used, to name the socket.
  static Result<PgConnection> connect(const HostPort& address, const std::string& database);
  PgConnection(PgConnection&&) = default;
  PgConnection& operator=(PgConnection&&) = default;
  ~PgConnection();
  // The rows of the last statement, as text. NULL is returned as "".
  using Rows = std::vector<std::vector<std::string>>;
  Result<Rows> query(const std::string& sql);
  // Like query(), for a statement that the session prepares under `name` at its first use, and then need not parse or
  // plan again. `arguments` is the SQL for the values of its parameters.
  Result<Rows> query_prepared(const std::string& name, const std::string& sql, const std::string& arguments);
  // Returns PostgreSQL's message and detail if it rejected the last query with severity ERROR. Returns nullopt if the
  // query succeeded or the session ended.
  const std::optional<std::string>& statement_error() const { return statement_error_; }

 private:
  explicit PgConnection(Fd socket) : socket_(std::make_unique<walclient::PgSocket>(std::move(socket))) {}
  Result<Rows> read_response(std::optional<Timeout> timeout);

  std::unique_ptr<walclient::PgSocket> socket_;
  std::optional<std::string> statement_error_;
  std::set<std::string> prepared_;
};

}  // namespace helium::agent
