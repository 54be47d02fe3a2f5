#include "proxy/sql/sql_handler.h"

#include <fmt/format.h>

#include <functional>

#include "proxy/session/password_check.h"
#include "proxy/sql/sql_request.h"
#include "proxy/sql/sql_response.h"
#include "proxy/sql/token_login.h"

namespace helium::proxy {
namespace {

// Determines who sends the request, and fills in `client` as run_transaction() needs it.
Task<ClientResult<void>> authenticate_request(Exchange& exchange, Client& client, TokenLogin& token) {
  HELIUM_CO_ASSIGN(ConnectionString uri, parse_connection_string(exchange.request.header("neon-connection-string")));
  client.greeting = std::move(uri.greeting);
  if (!bearer_token(exchange.request).empty()) {
    HELIUM_CO_TRY(token.find_route());
    HELIUM_CO_TRY(co_await token.verify());
    co_return co_await token.log_in();
  }
  PasswordCheck check(exchange.worker, *exchange.connection, client);
  HELIUM_CO_TRY(co_await check.check_cleartext(uri.password));
  co_return check.accept();
}

// A large body is parsed on another thread, so that it does not delay this worker's other clients.
Task<ClientResult<SqlRequest>> parse_body(Worker& worker, const std::string& project, const std::string& body) {
  constexpr size_t kLargeBodyBytes = 32 << 10;
  ClientResult<SqlRequest> request;
  const std::function<void()> parse = [&] { request = parse_sql_request(body); };
  if (body.size() < kLargeBodyBytes) {
    parse();
  } else {
    HELIUM_CO_TRY(co_await worker.parsing.run(project, parse));
  }
  co_return request;
}

// Runs the statements of the request, and returns the body of the response.
Task<ClientResult<std::string>> execute(Exchange& exchange, const Client& client, TokenLogin& token,
                                        const std::string& body) {
  HELIUM_CO_ASSIGN(SqlRequest request, co_await parse_body(exchange.worker, client.route.project, body));
  // A parameter can take twenty times as much memory as its JSON text.
  size_t parameter_count = 0;
  for (const SqlStatement& statement : request.statements) parameter_count += statement.parameters.size();
  if (!exchange.reserve_memory(parameter_count * sizeof(std::optional<std::string>)))
    co_return refuse("53200", "the requests in progress have too many parameters", "Send fewer in each request.");
  SqlTransaction transaction;
  transaction.statements = std::move(request.statements);
  if (request.is_batch) {
    HELIUM_CO_ASSIGN(transaction.begin, parse_batch_options(exchange.request.headers));
  }
  const bool array_mode = exchange.request.header("neon-array-mode") == "true";
  const bool raw_text = exchange.request.header("neon-raw-text-output") == "true";
  const char* const too_large_hint =
      request.is_batch ? "The transaction was rolled back. Request fewer rows, or use a WebSocket connection."
                       : "The statement may have committed. Request fewer rows, or use a WebSocket connection.";

  std::string json = request.is_batch ? "{\"results\":[" : "";
  std::optional<ResultWriter> writer;
  transaction.on_result = [&](size_t index, char type, std::string_view payload) -> ClientResult<void> {
    const size_t size_before = json.size();
    if (!writer) writer.emplace(json.append(index > 0, ','), request.array_modes[index].value_or(array_mode), raw_text);
    writer->add(type, payload);
    if (type == 'C' || type == 'I') writer.reset();
    if (json.size() > kHttpBodyBytes)
      return refuse(kProgramLimitExceeded, fmt::format("the response is larger than {} bytes", kHttpBodyBytes),
                    too_large_hint);
    if (!exchange.reserve_memory(json.size() - size_before))
      return refuse("53200", "too many large responses are in progress", too_large_hint);
    return {};
  };
  Task<ClientResult<void>> run =
      client.has_token ? token.run(transaction)
                       : run_transaction(exchange.worker, client, exchange.connection->stream, transaction);
  HELIUM_CO_TRY(co_await std::move(run));
  if (request.is_batch) json += "]}";
  co_return json;
}

Task<HttpResponse> respond_to_post(Exchange& exchange) {
  Connection& connection = *exchange.connection;
  Client client{connection.address};
  TokenLogin token(exchange, client);
  ClientResult<void> admitted = co_await authenticate_request(exchange, client, token);
  if (admitted) admitted = connection.begin_session(client);
  if (!admitted) {
    connection.record_refusal(client.greeting.target.id, admitted.error());
    co_return sql_error_response(admitted.error());
  }
  connection.end_authentication();

  const HttpResult<std::string> body = co_await exchange.read_body(client.route.project);
  if (!body) co_return body.error();
  connection.usage().ingress_bytes.Increment(static_cast<double>(body->size()));
  ClientResult<std::string> json = co_await execute(exchange, client, token, *body);
  if (!json) co_return sql_error_response(json.error());
  connection.usage().egress_bytes.Increment(static_cast<double>(json->size()));
  HttpResponse response;
  response.headers.emplace_back("content-type", "application/json");
  response.body = std::move(*json);
  co_return response;
}

HttpResponse respond_to_other_method(const HttpRequest& request) {
  if (request.method == "OPTIONS") {
    return {204,
            {{"access-control-allow-methods", "POST"},
             {"access-control-allow-headers", std::string(request.header("access-control-request-headers"))},
             {"access-control-max-age", "86400"}},
            ""};
  }
  HttpResponse response = http_error(405, "/sql accepts only POST");
  response.headers.emplace_back("allow", "POST, OPTIONS");
  return response;
}

}  // namespace

Task<HttpResult<void>> serve_sql(Exchange& exchange) {
  HttpResponse response;
  if (exchange.request.method == "POST")
    response = co_await respond_to_post(exchange);
  else
    response = respond_to_other_method(exchange.request);
  response.headers.emplace_back("access-control-allow-origin", "*");
  co_await exchange.respond(std::move(response));
  co_return HttpResult<void>();
}

}  // namespace helium::proxy
