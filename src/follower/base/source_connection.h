// SourceConnection is a libpq connection to a source. It accepts only those parameters of the user that name no file
// and no local socket, and verifies TLS unless they have another sslmode.
//
// No error quotes the URL. Errors: kInvalid for the URL, and otherwise kUnavailable. One thread may use it at a time.

#pragma once

#include <libpq-fe.h>
#include <map>
#include <memory>
#include <string>
#include <vector>
#include "common/base/result.h"
#include "common/wire/source/messages.h"

namespace helium::follower {

using Parameters = std::map<std::string, std::string>;  // libpq's keywords and their values.
using PgResult = std::unique_ptr<PGresult, void (*)(PGresult*)>;
using Rows = std::vector<std::vector<std::string>>;  // NULL is an empty string.

// Returns all parameters of a connection to the source. A certificate becomes a file in memory, which this process
// keeps open. A child that uses "sslrootcert" must inherit that descriptor.
Result<Parameters> source_parameters(const wire::SourceOptions& options);

// Returns the parameters that select each single host of a URL with several.
std::vector<Parameters> each_host(const Parameters& parameters);
// Like each_host(), but for each address of each host. It blocks for DNS. A name that has no address is returned once.
std::vector<Parameters> each_address(const Parameters& parameters);

// Returns true if an error of open() shows that no server runs at any address that libpq has tried.
bool proves_shutdown(std::string_view error);

class SourceConnection {
 public:
  // `overrides` can be, for example, {{"replication", "true"}} or {{"dbname", "shop"}}.
  static Result<SourceConnection> open(const wire::SourceOptions& options, const Parameters& overrides = {});

  PGconn* get() const { return connection_.get(); }
  int pg_version() const { return PQserverVersion(get()) / 10000; }

  // Runs a statement or a replication command, and waits at most a minute. Each row has at least `columns` values.
  Result<Rows> query(const std::string& sql, int columns = 0);
  // Like query(), for a result with one row.
  Result<std::vector<std::string>> query_row(const std::string& sql, int columns);

  // Waits at most `timeout_ms` for input, and lets libpq read it. Returns false if none has arrived.
  Result<bool> receive(int timeout_ms);
  // Returns the next result of a command that was sent. It is null after the last one.
  Result<PgResult> next_result(int timeout_ms = 60'000);

  Error last_error() const;
  const std::string& sqlstate() const { return sqlstate_; }  // That of the last result with an error.

 private:
  explicit SourceConnection(PGconn* connection) : connection_(connection, PQfinish) {}

  std::unique_ptr<PGconn, void (*)(PGconn*)> connection_;
  std::string sqlstate_;
};

}  // namespace helium::follower
