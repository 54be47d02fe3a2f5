#include "proxy/web/routes.h"

#include <fmt/format.h>

#include "common/http/target.h"
#include "proxy/rest/rest_handler.h"
#include "proxy/session/session.h"
#include "proxy/sql/sql_handler.h"
#include "proxy/web/exchange.h"
#include "proxy/web/forward.h"
#include "proxy/web/websocket.h"

namespace helium::proxy {
namespace {

// How long an idle connection stays open. It is longer than the 60 seconds of common load balancers, so that the other
// side closes first and does not send a request into a closing connection.
constexpr std::chrono::seconds kKeepAliveTimeout{75};

// Turns the connection into a WebSocket that carries PostgreSQL's protocol. Any origin may connect, because a session
// needs a password or a ticket and ignores cookies.
Task<HttpResult<void>> serve_websocket(Exchange& exchange) {
  const HttpRequest& request = exchange.request;
  if (request.method != "GET" || lower_case(request.header("upgrade")) != "websocket" ||
      request.header("sec-websocket-version") != "13" || request.header("sec-websocket-key").empty()) {
    HttpResponse error = http_error(426, "/v2 accepts only WebSocket connections of version 13");
    error.headers.emplace_back("upgrade", "websocket");
    error.headers.emplace_back("sec-websocket-version", "13");
    co_return std::unexpected(std::move(error));
  }
  HttpHeaders headers;
  headers.emplace_back("upgrade", "websocket");
  headers.emplace_back("connection", "upgrade");
  headers.emplace_back("sec-websocket-accept", websocket_accept(request.header("sec-websocket-key")));
  const std::string response = encode_response_head(101, headers);

  // With the serverless driver's option wsProxy, the database's host is in the query and not in the Host header.
  const Result<http::Target> target = http::parse_target(request.target);
  Connection& connection = *exchange.connection;
  connection.server_name = target && target->query.contains("address") ? target->query.at("address") : request.host();
  connection.restart_login_timeout();
  exchange.worker.shared.metrics.count_http_response(101);
  co_await connection.stream.write(response);
  connection.stream.begin_websocket();
  spawn(exchange.worker.io, serve_postgres(exchange.worker, std::move(exchange.connection)));
  co_return HttpResult<void>();
}

bool is_for_console(const Exchange& exchange) {
  const std::string host = exchange.request.host();
  return host == "console." + exchange.worker.shared.domain || host == "localhost" || host == "127.0.0.1" ||
         host == "[::1]";
}

// Returns the response to a request without TLS from another machine. A browser that opens the console is redirected.
// It keeps the URL's fragment, so a sign-in link for localhost also works through a container's published port.
HttpResponse tls_required_response(const Exchange& exchange) {
  const HttpRequest& request = exchange.request;
  HttpResponse response = http_error(403, "TLS is required. Use https:// or wss://.");
  const std::string_view authority = request.header("host");
  if (request.method == "GET" && request.header("accept").contains("text/html") && is_for_console(exchange) &&
      !authority.contains('@') && request.target.starts_with('/')) {
    response.status = 307;
    response.headers.emplace_back("location", fmt::format("https://{}{}", authority, request.target));
  }
  return response;
}

struct HttpRoute {
  bool (*matches)(const Exchange&);
  // Either responds itself, or returns the response for an error.
  Task<HttpResult<void>> (*serve)(Exchange&);
};

// The first route that matches a request serves it.
constexpr HttpRoute kHttpRoutes[] = {
    {[](const Exchange& exchange) { return exchange.request.path() == "/v2"; }, serve_websocket},
    {[](const Exchange& exchange) { return exchange.request.path() == "/sql"; }, serve_sql},
    {is_for_data_api, serve_data_api},
    {is_for_console, forward_to_control},
};

Task<HttpResult<void>> serve_request(Exchange& exchange) {
  HELIUM_CO_TRY(co_await exchange.read_head());
  if (!exchange.connection->stream.has_tls() && !is_loopback(exchange.connection->address))
    co_return std::unexpected(tls_required_response(exchange));
  for (const HttpRoute& route : kHttpRoutes) {
    if (route.matches(exchange)) co_return co_await route.serve(exchange);
  }
  co_return std::unexpected(
      http_error(404, fmt::format("not found. This host serves /sql and /v2, and the console is at console.{}.",
                                  exchange.worker.shared.domain)));
}

}  // namespace

Task<> serve_http(Worker& worker, std::unique_ptr<Connection> connection) {
  while (true) {
    {
      Exchange exchange(worker, connection);
      HttpResult<void> served = co_await serve_request(exchange);
      if (!served) co_await exchange.respond(std::move(served.error()));
      if (!exchange.keeps_alive()) co_return;
    }
    connection->end_session();
    connection->begin_authentication();
    connection->stream.set_deadline(Clock::now() + kKeepAliveTimeout);
    const std::string_view next = co_await connection->stream.read_some();
    if (next.empty()) co_return;
    connection->stream.unread(next);
  }
}

}  // namespace helium::proxy
