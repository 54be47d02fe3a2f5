#include "proxy/sql/token_login.h"

#include <fmt/format.h>

#include <algorithm>
#include <ctime>

#include "common/web_token/signature.h"
#include "common/wire/pgwire.h"
#include "common/pg/token_role.h"
#include "proxy/routing/control_request.h"
#include "proxy/session/password_check.h"
#include "proxy/sql/token_claims.h"
#include "common/base/text/json.h"

namespace helium::proxy {
namespace {

constexpr std::chrono::seconds kKeyRefreshInterval{5}, kKeyRefreshTimeout{1};

struct VerifiedToken {
  nlohmann::json claims;
  std::string role;
};

// Errors: kNotFound if no issuer has the token's key, and otherwise kInvalid.
Result<VerifiedToken> verify_client_token(const wire::TokenAccess& access, const std::string& token,
                                          const Greeting& greeting) {
  const auto api = access.data_apis.find(greeting.database);
  const std::string role_claim = (api == access.data_apis.end() ? wire::DataApiSettings() : api->second).role_claim;
  Error error{.code = ErrorCode::kNotFound, .message = "the token is not signed by a key that this branch trusts"};
  for (const wire::TokenIssuer& issuer : access.issuers) {
    if (issuer.keys.empty() || issuer.roles.empty()) continue;
    Result<nlohmann::json> claims = jwt::verify_signature(token, try_parse_json(issuer.keys));
    if (!claims && claims.error().code == ErrorCode::kNotFound) continue;
    if (!claims) return fail(std::move(claims).error());
    Result<std::string> role = choose_token_role(access, issuer, greeting.role, claim_at(*claims, role_claim));
    if (Status valid = check_token_claims(*claims, issuer, std::time(nullptr)); !valid)
      error = std::move(valid).error();
    else if (!role)
      error = std::move(role).error();
    else
      return VerifiedToken{std::move(*claims), std::move(*role)};
  }
  return fail(std::move(error));
}

std::unexpected<Refusal> unusable_token_role(const std::string& role) {
  return refuse(kCannotConnectNow, fmt::format("the proxy cannot log in as the role \"{}\"", printable(role)),
                "Create the role, or reset its password, through the API.");
}

// Returns a statement that has a row if the session's role is too privileged for tokens. It runs in each transaction,
// because SQL can change a role at any time, even while the pool has a connection for it.
SqlStatement privilege_check_statement() {
  return {fmt::format("SELECT reason FROM ({}) r WHERE pg_catalog.pg_has_role(session_user, oid, 'MEMBER') "
                      "ORDER BY rolsuper DESC, rolname LIMIT 1",
                      pg::kPrivilegedRoles),
          {}};
}

// `row` is the payload of the DataRow of privilege_check_statement().
std::unexpected<Refusal> privileged_token_role(const std::string& role, std::string_view row) {
  const Result<std::vector<std::string>> values = wire::parse_data_row(as_bytes(row));
  const std::string reason = values && !values->empty() ? printable(values->front()) : "is privileged";
  return refuse(kNotAuthorized, "tokens and anonymous requests cannot use a role that " + reason,
                fmt::format("Revoke that from the role \"{}\" and the roles that it is a member of, or delete the role "
                            "and create it again through the API.",
                            printable(role)));
}

}  // namespace

std::string_view bearer_token(const HttpRequest& request) {
  const std::string_view header = request.header("authorization");
  return lower_case(header.substr(0, 7)) == "bearer " ? header.substr(7) : std::string_view();
}

ClientResult<void> TokenLogin::find_route() {
  const Target& target = client_.greeting.target;
  Result<wire::Route> route = exchange_.worker.shared.directory.route(target.id);
  if (!route || route->dir.empty() || route->tokens.passwords.empty() || target.is_point_in_time())
    return refuse(kNotAuthorized, "this endpoint does not exist, or accepts no tokens",
                  "Check the endpoint's id, and add a JWKS to its project.");
  client_.route = std::move(*route);
  return {};
}

Task<ClientResult<void>> TokenLogin::verify() {
  const std::string token(bearer_token(exchange_.request));
  Result<VerifiedToken> verified = fail(ErrorCode::kInvalid, "too many clients are waiting to be authenticated");
  const std::function<void()> check = [&] {
    if (!exchange_.connection->is_evicted())
      verified = verify_client_token(client_.route.tokens, token, client_.greeting);
  };
  const std::string network = network_key(client_.address);
  HELIUM_CO_TRY(co_await exchange_.worker.credential_checks.run(network, check));
  if (!verified && verified.error().code == ErrorCode::kNotFound) co_await request_key_refresh();
  if (!verified) co_return refuse(kNotAuthorized, verified.error().message);
  claims_ = std::move(verified->claims);
  client_.greeting.role = std::move(verified->role);
  co_return ClientResult<void>();
}

// The provider may have begun to sign with a new key (OpenID Connect Core 1.0, section 10.1.1). Anybody can send such a
// token, so this limits the requests to the control plane, which in turn limits its fetches.
Task<> TokenLogin::request_key_refresh() {
  Worker& worker = exchange_.worker;
  const wire::Route& route = client_.route;
  const Clock::time_point now = Clock::now();
  std::erase_if(worker.key_refreshes, [&](const auto& each) { return now - each.second >= kKeyRefreshInterval; });
  if (!route.allows(client_.address) || !worker.key_refreshes.emplace(route.branch, now).second) co_return;
  const std::string request = fmt::format(R"({{"project":"{}","branch":"{}"}})", route.project, route.branch);
  // After a failure, a later token causes another request.
  (void)co_await post_to_control(worker.io, worker.shared.directory, "/refresh_keys", request,
                                 now + kKeyRefreshTimeout);
}

Task<ClientResult<void>> TokenLogin::log_in() {
  // Settings in the connection string would let a token's holder override those that the role's owner has chosen.
  std::erase_if(client_.greeting.parameters, [](const auto& each) { return each.first == "options"; });
  const std::string password = client_.route.tokens.passwords[client_.greeting.role];
  if (password.empty()) co_return unusable_token_role(client_.greeting.role);
  client_.has_token = true;
  PasswordCheck check(exchange_.worker, *exchange_.connection, client_);
  // On a node, the check replaces the route with the one that the endpoint's node has confirmed.
  std::optional<wire::TokenAccess> verified_with;
  if (exchange_.worker.shared.directory.uses_relay()) verified_with = client_.route.tokens;
  const ClientResult<void> checked = co_await check.check_cleartext(password);
  if (verified_with && *verified_with != client_.route.tokens)
    co_return refuse(kCannotConnectNow, "the endpoint's settings for tokens changed during the request", "Try again.");
  if (!checked && checked.error().sqlstate == kWrongPassword) co_return unusable_token_role(client_.greeting.role);
  co_return checked ? check.accept() : checked;
}

Task<ClientResult<std::string>> TokenLogin::read_claims_key() {
  Endpoints& endpoints = exchange_.worker.endpoints;
  std::optional<std::string> key = co_await endpoints.claims_key(client_.greeting.target.id, client_.route);
  if (key) co_return std::move(*key);
  // The agent creates the key when it first starts, so run a statement to wake the endpoint.
  SqlTransaction wake;
  wake.statements.emplace_back().text = "SELECT";
  wake.on_result = [](size_t, char, std::string_view) { return ClientResult<void>(); };
  HELIUM_CO_TRY(co_await run_transaction(exchange_.worker, client_, exchange_.connection->stream, wake));
  key = co_await endpoints.claims_key(client_.greeting.target.id, client_.route);
  if (key) co_return std::move(*key);
  co_return refuse(kCannotConnectNow, "the endpoint has no key for the claims of tokens", "Restart the endpoint.");
}

Task<ClientResult<void>> TokenLogin::run(SqlTransaction& transaction) {
  if (!transaction.is_written_by_proxy &&
      !std::ranges::all_of(transaction.statements, is_allowed_with_token, &SqlStatement::text))
    co_return refuse(kInsufficientPrivilege,
                     "a request with a token may run only SELECT, INSERT, UPDATE, DELETE and MERGE");
  const size_t added = claims_.is_null() ? 1 : 2;
  if (!claims_.is_null()) {
    HELIUM_CO_ASSIGN(const std::string key, co_await read_claims_key());
    transaction.statements.insert(transaction.statements.begin(), claims_statement(claims_, key));
  }
  transaction.statements.insert(transaction.statements.begin(), privilege_check_statement());
  if (transaction.begin.empty()) transaction.begin = "BEGIN";
  const auto on_result = std::move(transaction.on_result);
  transaction.on_result = [&](size_t index, char type, std::string_view payload) -> ClientResult<void> {
    if (index == 0 && type == 'D') return privileged_token_role(client_.greeting.role, payload);
    return index < added ? ClientResult<void>() : on_result(index - added, type, payload);
  };
  co_return co_await run_transaction(exchange_.worker, client_, exchange_.connection->stream, transaction);
}

}  // namespace helium::proxy
