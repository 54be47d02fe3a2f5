#include "proxy/rest/rest_handler.h"

#include <fmt/format.h>

#include "proxy/rest/rest_response.h"
#include "proxy/sql/token_login.h"

namespace helium::proxy {
namespace {

class RestCall {
 public:
  explicit RestCall(Exchange& exchange)
      : exchange_(exchange),
        path_(*parse_rest_path(exchange.request.path())),
        has_token_(!bearer_token(exchange.request).empty()),
        client_{exchange.connection->address},
        login_(exchange, client_) {}

  Task<HttpResponse> respond() {
    RestResult<HttpResponse> response = co_await serve();
    if (!response) response = rest_error_response(response.error());
    add_origin_headers(response->headers);
    co_return std::move(*response);
  }

 private:
  Task<RestResult<HttpResponse>> serve() {
    HELIUM_CO_TRY(find_settings());
    if (exchange_.request.method == "OPTIONS") co_return preflight_response();
    Connection& connection = *exchange_.connection;
    ClientResult<void> admitted = co_await authenticate();
    if (admitted) admitted = connection.begin_session(client_);
    if (!admitted) {
      connection.record_refusal(client_.greeting.target.id, admitted.error());
      co_return std::unexpected(to_rest_error(admitted.error(), has_token_));
    }
    connection.end_authentication();
    HttpResult<std::string> body = co_await exchange_.read_body(client_.route.project);
    if (!body) co_return body.error();
    connection.usage().ingress_bytes.Increment(static_cast<double>(body->size()));

    RestResult<RestRequest> request;
    const std::function<void()> parse = [&] {
      request = parse_rest_request(exchange_.request, path_, std::move(*body), settings_.schemas);
    };
    co_await run_parser(body->size(), parse);
    if (!request) co_return std::unexpected(request.error());
    RestResult<HttpResponse> response = co_await execute(*request);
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

  Task<RestResult<HttpResponse>> execute(RestRequest& request) {
    std::string schema_json;
    if (request.needs_schema()) {
      const OnRow on_schema = [&](std::string_view payload) -> RestResult<void> {
        const std::vector<std::string_view> values = data_row_values(payload);
        if (!values.empty()) schema_json = values[0];
        return {};
      };
      HELIUM_CO_TRY(co_await run(rest_schema_query(request), true, on_schema));
    }
    RestResult<RestStatement> translated;
    const std::function<void()> translate = [&] {
      const RestResult<RestSchema> schema = request.needs_schema() ? parse_rest_schema(schema_json) : RestSchema();
      translated =
          schema ? translate_rest_request(request, *schema, settings_.max_rows) : std::unexpected(schema.error());
    };
    co_await run_parser(schema_json.size(), translate);
    HELIUM_CO_ASSIGN(RestStatement statement, std::move(translated));
    RestRows rows;
    const OnRow on_rows = [&](std::string_view payload) -> RestResult<void> {
      RestResult<RestRows> parsed = parse_rest_rows(payload, request);
      if (!parsed) return std::unexpected(parsed.error());
      rows = std::move(*parsed);
      return {};
    };
    HELIUM_CO_TRY(co_await run(std::move(statement.sql), request.is_read_only, on_rows));
    co_return rest_response(request, statement, std::move(rows));
  }

  // A large input is parsed on another thread, so that it does not delay this worker's other clients.
  Task<> run_parser(size_t input_bytes, const std::function<void()>& parse) {
    if (input_bytes < (32 << 10))
      parse();
    else
      co_await call_on(exchange_.worker.parsing, parse);
  }

  // Runs one statement in a transaction, which is rolled back if `on_row` returns an error.
  using OnRow = std::function<RestResult<void>(std::string_view payload)>;
  Task<RestResult<void>> run(SqlStatement statement, bool is_read_only, const OnRow& on_row) {
    RestResult<void> handled;
    SqlTransaction transaction;
    transaction.begin = is_read_only ? "BEGIN READ ONLY" : "BEGIN";
    transaction.statements.push_back(std::move(statement));
    transaction.on_result = [&](size_t, char type, std::string_view payload) -> ClientResult<void> {
      if (type != 'D') return {};
      if (payload.size() > kHttpBodyBytes)
        return refuse(kProgramLimitExceeded, fmt::format("the response is larger than {} bytes", kHttpBodyBytes),
                      "Request fewer rows.");
      if (!exchange_.reserve_memory(payload.size())) return refuse("53200", "too many large responses are in progress");
      handled = on_row(payload);
      return handled ? ClientResult<void>() : refuse(kQueryCanceled, handled.error().message);
    };
    const ClientResult<void> done = co_await login_.run(transaction);
    if (handled && !done) handled = std::unexpected(to_rest_error(done.error(), has_token_));
    co_return handled;
  }

  HttpResponse preflight_response() const {
    return {204,
            {{"access-control-allow-methods", "GET, HEAD, POST, PATCH, DELETE"},
             {"access-control-allow-headers", std::string(exchange_.request.header("access-control-request-headers"))},
             {"access-control-max-age", "86400"}},
            ""};
  }

  void add_origin_headers(HttpHeaders& headers) const {
    std::string allowed = "," + settings_.origins + ",";
    std::erase(allowed, ' ');
    const std::string origin(exchange_.request.header("origin"));
    if (settings_.origins.empty() || settings_.origins == "*")
      headers.emplace_back("access-control-allow-origin", "*");
    else if (!origin.empty() && !origin.contains(',') && allowed.contains("," + origin + ","))
      headers.emplace_back("access-control-allow-origin", origin);
    headers.emplace_back("access-control-expose-headers", "content-range");
    headers.emplace_back("cache-control", "no-store");
  }

  Exchange& exchange_;
  const RestPath path_;
  const bool has_token_;
  Client client_;
  TokenLogin login_;
  wire::DataApiSettings settings_;
};

}  // namespace

bool is_for_data_api(const Exchange& exchange) { return parse_rest_path(exchange.request.path()).has_value(); }

Task<HttpResult<void>> serve_data_api(Exchange& exchange) {
  RestCall call(exchange);
  HttpResponse response = co_await call.respond();
  co_await exchange.respond(std::move(response));
  co_return HttpResult<void>();
}

}  // namespace helium::proxy
