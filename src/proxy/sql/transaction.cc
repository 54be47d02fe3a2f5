#include "proxy/sql/transaction.h"

#include "proxy/pool/pool.h"
#include "proxy/session/messages.h"

namespace helium::proxy {
namespace {

// Returns Parse, Bind, Describe, Execute and Sync for the unnamed statement and portal, with text formats.
Bytes encode_statement(const SqlStatement& statement) {
  wire::MessageWriter out;
  out.begin('P').text("").text(statement.text).u16(0).end();
  out.begin('B').text("").text("").u16(0).u16(static_cast<uint16_t>(statement.parameters.size()));
  for (const std::optional<std::string>& value : statement.parameters) {
    if (value)
      out.u32(static_cast<uint32_t>(value->size())).raw(as_bytes(*value));
    else
      out.u32(UINT32_MAX);
  }
  out.u16(0).end().begin('D').text("P").end().begin('E').text("").u32(0).end();
  return out.begin('S').end().take();
}

Task<ClientResult<void>> run_statements(ServerConnection& server, Stream& client, const SqlTransaction& transaction,
                                        Clock::time_point deadline) {
  HELIUM_CO_TRY(co_await server.query(transaction.begin, deadline, &client));
  size_t index = 0;
  const ServerConnection::OnMessage on_message = [&](char type, std::string_view payload) -> ClientResult<void> {
    if (type == 'G' || type == 'H')
      return refuse(kFeatureNotSupported, "COPY is not supported over HTTP", "Use a TCP or WebSocket connection.");
    if (!std::string_view("TDCI").contains(type)) return {};
    return transaction.on_result(index, type, payload);
  };
  for (; index < transaction.statements.size(); ++index) {
    const Bytes messages = encode_statement(transaction.statements[index]);
    HELIUM_CO_TRY(co_await server.request(as_text(messages), on_message, deadline, &client));
  }
  const std::string_view end = transaction.begin.empty() ? std::string_view() : transaction.end;
  co_return co_await server.query(end, deadline, &client);
}

Task<> run_at_home(Worker& home, const Client& client, Stream& stream, const SqlTransaction& transaction,
                   ClientResult<void>& outcome) {
  const Clock::time_point deadline = Clock::now() + std::chrono::seconds(home.shared.limits.sql_seconds);
  const Settings no_overrides;
  PoolMember member(home, client, stream);
  outcome = co_await member.borrow(no_overrides, deadline);
  if (!outcome) co_return;
  ServerConnection& server = *member.server();
  server.state.must_reset_shared = true;
  // Each login at a point in time checks the role's current privileges (routing/point_in_time.h).
  if (client.greeting.target.is_point_in_time()) server.state.is_reusable = false;
  outcome = co_await run_statements(server, stream, transaction, deadline);
  if (server.is_in_transaction()) {
    const std::string_view rollback = "ROLLBACK";
    const ClientResult<void> rolled_back = co_await server.query(rollback, deadline);
    if (!rolled_back) server.close();
  }
  member.give_back();
}

}  // namespace

Task<ClientResult<void>> run_transaction(Worker& worker, const Client& client, Stream& stream,
                                         const SqlTransaction& transaction) {
  Worker& home = home_of(worker, client.greeting.target.id);
  ClientResult<void> outcome;
  Task<> task = run_at_home(home, client, stream, transaction, outcome);
  if (&home == &worker)
    co_await std::move(task);
  else
    co_await run_on(home.io, std::move(task));
  co_return outcome;
}

}  // namespace helium::proxy
