// Runs SQL statements for an authenticated client on a connection from its endpoint's pool. This part knows nothing
// about HTTP, or about how the client was authenticated.
//
// The connection has no state of any earlier request. No statement is ever sent twice.

#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "proxy/session/authentication.h"
#include "proxy/sql/sql_statement.h"

namespace helium::proxy {

struct SqlTransaction {
  // The command that opens the transaction, such as "BEGIN READ ONLY". If it is empty, there must be only one
  // statement, which commits by itself.
  std::string begin;
  std::vector<SqlStatement> statements;
  // The commands that end a transaction with `begin` if no statement has failed. `on_result` may change them.
  std::string end = "COMMIT";
  bool is_written_by_proxy = false;  // True if no part of the statements is SQL from the client.
  // Gets the index of a statement, and the type and payload of each of its RowDescription ('T'), DataRow ('D'),
  // CommandComplete ('C') and EmptyQueryResponse ('I') messages. The payload of 'C' is the command tag and a zero byte.
  // Statements are sent one at a time, so after an error from this function no further statement runs, and a
  // transaction with `begin` is rolled back. It is called on the pool's thread, while the caller is suspended.
  std::function<ClientResult<void>(size_t statement, char type, std::string_view payload)> on_result;
};

// Runs the transaction, waking the endpoint if necessary. `client` needs its greeting, route, role_oid, verifier and
// key, as PasswordCheck fills them in. Call it on the thread of `worker`.
// `stream` is the client's connection. If the client closes it, the running statement is canceled, and no other is
// sent. Errors: those of `on_result`, of PoolMember::borrow() and of ServerConnection::request(), which include
// PostgreSQL's own. COPY from or to the client fails with kFeatureNotSupported.
Task<ClientResult<void>> run_transaction(Worker& worker, const Client& client, Stream& stream,
                                         const SqlTransaction& transaction);

}  // namespace helium::proxy
