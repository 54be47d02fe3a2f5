#include "proxy/rest/rest_handler.h"

#include <fmt/format.h>

#include "common/base/text/json.h"
#include "proxy/postgrest/response.h"
#include "proxy/sql/sql_response.h"
#include "proxy/sql/token_login.h"

namespace helium::proxy {
namespace {

using postgrest::RestError;
using postgrest::RestResult;

constexpr size_t kLargeInputBytes = 32 << 10;

// Splits the payload of a DataRow message into its values.
postgrest::Row data_row_values(std::string_view payload) {
  postgrest::Row values;
  for (size_t at = 2; at + 4 <= payload.size() && values.size() <= postgrest::kResultColumnCount;) {
    uint32_t size = 0;
    for (int i = 0; i < 4; ++i) size = size << 8 | static_cast<uint8_t>(payload[at++]);
    std::optional<std::string>& value = values.emplace_back();
    if (size != UINT32_MAX) at += value.emplace(payload.substr(at, size)).size();
  }
  return values;
}

RestError to_rest_error(const Refusal& refusal) {
  nlohmann::json fields = try_parse_json(sql_error_response(refusal).body);
  if (!fields.is_object()) fields = nlohmann::json::object();
  return {500, refusal.sqlstate, refusal.message, fields.value("detail", ""), fields.value("hint", "")};
}

class RestCall {
 public:
  explicit RestCall(Exchange& exchange)
      : exchange_(exchange),
        path_(*postgrest::parse_path(exchange.request.path())),
        has_token_(!bearer_token(exchange.request).empty()),
        client_{exchange.connection->address},
        login_(exchange, client_) {}

  Task<HttpResponse> respond() {
    RestResult<postgrest::Response> response = co_await serve();
    if (!response) response = postgrest::error_response(response.error());
    add_browser_headers(response->headers);
    co_return HttpResponse{response->status, std::move(response->headers), std::move(response->body)};
  }

 private:
  Task<RestResult<postgrest::Response>> serve() {
    HELIUM_CO_TRY(find_settings());
    if (exchange_.request.method == "OPTIONS") co_return preflight_response();
    Connection& connection = *exchange_.connection;
    ClientResult<void> admitted = co_await authenticate();
    if (admitted) admitted = connection.begin_session(client_);
    if (!admitted) {
      connection.record_refusal(client_.greeting.target.id, admitted.error());
      co_return std::unexpected(postgrest::proxy_error(to_rest_error(admitted.error()), has_token_));
    }
    connection.end_authentication();
    HttpResult<std::string> body = co_await exchange_.read_body(client_.route.project);
    if (!body)
      co_return postgrest::Response{body.error().status, std::move(body.error().headers), std::move(body.error().body)};
    connection.usage().ingress_bytes.Increment(static_cast<double>(body->size()));

    RestResult<postgrest::Request> request;
    const std::function<void()> parse = [&] { request = parse_request(std::move(*body)); };
    const size_t received_bytes = body->size();
    const bool is_csv = postgrest::to_lower(exchange_.request.header("content-type")).contains("csv");
    HELIUM_CO_TRY(co_await run_parser(received_bytes >= kLargeInputBytes || is_csv, parse));
    if (!request) co_return std::unexpected(request.error());
    // The conversion to JSON can enlarge the body.
    if (!exchange_.reserve_memory(std::max(request->message.body.size(), received_bytes) - received_bytes))
      co_return std::unexpected(RestError{429, "53200", "too many large requests are in progress"});
    HELIUM_CO_ASSIGN(postgrest::Plan plan, co_await plan_request(*request));
    RestResult<postgrest::Response> response = co_await execute(*request, plan);
    if (response) connection.usage().egress_bytes.Increment(static_cast<double>(response->body.size()));
    co_return response;
  }

  RestResult<void> find_settings() {
    const std::string host = path_.endpoint.empty() ? exchange_.request.host() : path_.endpoint + ".localhost";
    // The role is not known yet.
    ClientResult<Greeting> greeting = read_greeting(host, 0,
                                                    {{"user", "unknown"},
                                                     {"database", path_.database},
                                                     {"application_name", "data_api"},
                                                     {"client_encoding", "UTF8"}});
    if (greeting) client_.greeting = std::move(*greeting);
    if (!greeting || !login_.find_route() || !client_.route.tokens.data_apis.contains(path_.database))
      return std::unexpected(
          RestError{404, "PGRST125", "this endpoint or database does not exist, or has no Data API"});
    settings_ = client_.route.tokens.data_apis.at(path_.database);
    return {};
  }

  Task<ClientResult<void>> authenticate() {
    client_.is_anonymous = !has_token_;
    client_.greeting.role = has_token_ ? "" : settings_.anonymous_role;
    if (has_token_) {
      HELIUM_CO_TRY(co_await login_.verify());
    } else if (settings_.anonymous_role.empty()) {
      co_return refuse(kNotAuthorized, "the request has no token",
                       "Send one in the header 'Authorization: Bearer TOKEN'.");
    }
    for (auto& [name, value] : client_.greeting.parameters) {
      if (name == "user") value = client_.greeting.role;
    }
    co_return co_await login_.log_in();
  }

  RestResult<postgrest::Request> parse_request(std::string body) const {
    const HttpRequest& http = exchange_.request;
    postgrest::Settings settings{
        settings_.schemas, {}, static_cast<int64_t>(settings_.max_rows), settings_.allows_aggregates};
    for (const std::string_view schema : postgrest::split(settings_.extra_search_path, ','))
      settings.extra_search_path.emplace_back(schema);
    const std::string query = http.target.substr(std::min(http.path().size() + 1, http.target.size()));
    return postgrest::parse_request(
        {http.method, path_.resource, query, http.headers, std::move(body), has_token_ ? "" : settings_.anonymous_role},
        std::move(settings));
  }

  Task<RestResult<postgrest::Plan>> plan_request(postgrest::Request& request) {
    for (;;) {
      std::string catalog;
      const OnRows on_rows = [&](std::vector<postgrest::Row> rows) {
        if (!rows.back().empty()) catalog = std::move(rows.back()[0]).value_or("");
        return "COMMIT";
      };
      const std::string begin = "BEGIN READ ONLY";
      HELIUM_CO_TRY(co_await run(begin, postgrest::catalog_statements(request), on_rows));
      RestResult<std::optional<postgrest::Plan>> plan;
      const std::function<void()> translate = [&] { plan = postgrest::make_plan(request, catalog); };
      HELIUM_CO_TRY(co_await run_parser(catalog.size() >= kLargeInputBytes || request.embeds_tables, translate));
      if (!plan) co_return std::unexpected(std::move(plan).error());
      if (*plan) co_return std::move(**plan);
    }
  }

  // The response is built before the commit, so a request that gets an error has no effect.
  Task<RestResult<postgrest::Response>> execute(const postgrest::Request& request, postgrest::Plan& plan) {
    RestResult<postgrest::Response> response;
    const OnRows on_rows = [&](std::vector<postgrest::Row> rows) -> const char* {
      response = postgrest::make_response(request, plan, std::move(rows));
      if (!response) return "ROLLBACK";
      return request.preferences.tx == "rollback" ? "SET CONSTRAINTS ALL IMMEDIATE; ROLLBACK" : "COMMIT";
    };
    HELIUM_CO_TRY(co_await run(plan.begin, std::move(plan.statements), on_rows));
    co_return response;
  }

  // Work that may be slow runs on another thread, so that it does not delay this worker's other clients.
  Task<RestResult<void>> run_parser(bool may_be_slow, const std::function<void()>& parse) {
    ClientResult<void> parsed;
    if (!may_be_slow)
      parse();
    else
      parsed = co_await exchange_.worker.parsing.run(client_.route.project, parse);
    if (parsed) co_return RestResult<void>();
    co_return std::unexpected(postgrest::proxy_error(to_rest_error(parsed.error()), has_token_));
  }

  // Runs statements that each return one row. `on_rows` gets these rows, and returns the end of the transaction.
  using OnRows = std::function<const char*(std::vector<postgrest::Row>)>;
  Task<RestResult<void>> run(const std::string& begin, std::vector<postgrest::Statement> statements,
                             const OnRows& on_rows) {
    SqlTransaction transaction{.begin = begin, .end = "ROLLBACK", .is_written_by_proxy = true};
    for (postgrest::Statement& statement : statements) {
      SqlStatement& added = transaction.statements.emplace_back();
      added.text = std::move(statement.text);
      for (std::string& value : statement.parameters) added.parameters.emplace_back(std::move(value));
    }
    std::vector<postgrest::Row> rows;
    size_t row_count = 0;
    const Refusal unexpected_rows{kProtocolViolation, "a statement did not return exactly one row", ""};
    transaction.on_result = [&](size_t index, char type, std::string_view payload) -> ClientResult<void> {
      if (type != 'D') return {};
      if (index != row_count++) return std::unexpected(unexpected_rows);
      if (!exchange_.reserve_memory(payload.size())) return refuse("53200", "too many large responses are in progress");
      rows.push_back(data_row_values(payload));
      if (row_count == statements.size()) transaction.end = on_rows(std::move(rows));
      return {};
    };
    ClientResult<void> done = co_await login_.run(transaction);
    if (done && row_count != statements.size()) done = std::unexpected(unexpected_rows);
    if (done) co_return RestResult<void>();
    // Only an error of PostgreSQL has a response.
    const auto classify = done.error().response.empty() ? postgrest::proxy_error : postgrest::statement_error;
    co_return std::unexpected(classify(to_rest_error(done.error()), has_token_));
  }

  postgrest::Response preflight_response() const {
    return {204,
            {{"access-control-allow-methods", "GET, HEAD, POST, PUT, PATCH, DELETE"},
             {"access-control-allow-headers", std::string(exchange_.request.header("access-control-request-headers"))},
             {"access-control-max-age", "86400"}},
            ""};
  }

  void add_browser_headers(HttpHeaders& headers) const {
    std::string allowed = "," + settings_.origins + ",";
    std::erase(allowed, ' ');
    const std::string origin(exchange_.request.header("origin"));
    if (settings_.origins.empty() || settings_.origins == "*")
      headers.emplace_back("access-control-allow-origin", "*");
    else if (!origin.empty() && !origin.contains(',') && allowed.contains("," + origin + ","))
      headers.emplace_back("access-control-allow-origin", origin);
    headers.emplace_back("access-control-expose-headers",
                         "content-range, content-location, content-profile, location, preference-applied");
    if (header_value(headers, "cache-control").empty()) headers.emplace_back("cache-control", "no-store");
    // A function can return HTML, and the console can have the same origin. The page must not run scripts there.
    headers.emplace_back("content-security-policy", "sandbox");
    headers.emplace_back("x-content-type-options", "nosniff");
  }

  Exchange& exchange_;
  const postgrest::Path path_;
  const bool has_token_;
  Client client_;
  TokenLogin login_;
  wire::DataApiSettings settings_;
};

}  // namespace

// A function can set cookies and redirect, so it must not respond under the console's name.
bool is_for_data_api(const Exchange& exchange) {
  return postgrest::parse_path(exchange.request.path()) &&
         exchange.request.host() != "console." + exchange.worker.shared.domain;
}

Task<HttpResult<void>> serve_data_api(Exchange& exchange) {
  RestCall call(exchange);
  HttpResponse response = co_await call.respond();
  co_await exchange.respond(std::move(response));
  co_return HttpResult<void>();
}

}  // namespace helium::proxy
