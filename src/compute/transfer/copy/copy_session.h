// CopySession is a libpq connection, over a Unix socket, to the source or the target of a copy.
//
// Its settings override those of the database and the role, so that names resolve only to built-in objects and values
// have the same text on both servers. An error has PostgreSQL's message in its detail, which goes to the log. A caller
// whose statement handles a tenant's rows must replace that error, because the message can quote a value.
// Not thread safe.

#pragma once

#include <libpq-fe.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/result.h"

namespace helium::transfer {

// The code of errors that the branch's content or rules cause. A tenant may read their message and hint.
inline constexpr ErrorCode kCopyRefused{201};

struct ServerAddress {
  std::string socket_dir;
  int port = 0, pg_version = 0;
  std::string superuser;
  bool hides_secrets = false;  // Sessions cannot read the passwords of subscriptions and user mappings.

  // Returns a connection string for libpq. An empty `role` stands for the superuser.
  std::string connection_string(const std::string& database, const std::string& role = "") const;
};

// The fields of the last statement's error. `message` and `context` can quote values.
struct SqlFailure {
  std::string code, message, context, column, constraint;
};

class CopySession {
 public:
  using Row = std::vector<std::string>;  // NULL is returned as "".

  // Logs in as `role`, or as the superuser if it is empty. The session's text is UTF-8, unless the database has the
  // encoding SQL_ASCII.
  static Result<CopySession> open(const ServerAddress& server, const std::string& database,
                                  const std::string& role = "");

  // Runs one statement.
  Result<std::vector<Row>> query(const std::string& sql, const std::vector<std::string>& parameters = {});
  // Returns the first column of the statement's rows.
  Result<std::vector<std::string>> list(const std::string& sql);
  // Runs one or more statements.
  Status run(const std::string& sql);
  // Runs the statements that `sql` returns in the session `source`.
  Status run_all_from(CopySession& source, const std::string& sql);

  // Runs a COPY TO STDOUT, and passes each row to `consume`. After an error of `consume`, the session is unusable.
  Status copy_out(const std::string& sql, const std::function<Status(std::string_view)>& consume);
  // Runs a COPY FROM STDIN with these rows.
  Status copy_in(const std::string& sql, std::string_view rows);

  const SqlFailure& failure() const { return failure_; }

 private:
  using ResultPointer = std::unique_ptr<PGresult, decltype(&PQclear)>;
  explicit CopySession(PGconn* connection) : connection_(connection, PQfinish) {}
  Result<ResultPointer> expect(PGresult* result, ExecStatusType status);
  Status finish_copy();

  std::unique_ptr<PGconn, decltype(&PQfinish)> connection_;
  SqlFailure failure_;
};

// Receives the progress of a copy. `done` and `total` are bytes of tables.
struct CopyProgress {
  std::function<void(const std::string& message, uint64_t done, uint64_t total)> publish;
  uint64_t done = 0, total = 0;
  void report(const std::string& message) const { publish(message, done, total); }
};

}  // namespace helium::transfer
