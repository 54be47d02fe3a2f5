// PgConnection: a client connection of compute_ctl to its own PostgreSQL, by the Unix socket in the endpoint's folder.
// Simple queries, trusted; not libpq, whose 25 libraries would be linked at each start.
// The session has pg/admin_session.h's settings and no encoding conversion. A result over 64 MB ends it with an error.
// Owns the connection. Errors: kUnavailable: no connection; kInternal: the statement failed, with PostgreSQL's text.
// Threads: one at a time.

#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/result.h"
#include "walclient/pg_socket.h"

namespace helium::compute {

class PgConnection {
 public:
  static Result<PgConnection> connect(const HostPort& address, const std::string& database);
  PgConnection(PgConnection&&) = default;
  PgConnection& operator=(PgConnection&&) = default;
  ~PgConnection();
  // Of the last statement, as text; NULL is "".
  using Rows = std::vector<std::vector<std::string>>;
  Result<Rows> query(const std::string& sql);

 private:
  explicit PgConnection(Fd socket) : socket_(std::make_unique<walclient::PgSocket>(std::move(socket))) {}
  Result<Rows> answer(std::optional<Timeout> patience);

  std::unique_ptr<walclient::PgSocket> socket_;
};

}  // namespace helium::compute
