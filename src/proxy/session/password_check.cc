#include "proxy/session/password_check.h"

#include <fmt/format.h>

#include <ctime>
#include <functional>

#include "common/base/log.h"

namespace helium::proxy {
namespace {

// Limits the hashing work for a cleartext password, because tenants choose the iteration count.
constexpr uint32_t kMaxCleartextIterations = 100'000;

ClientResult<void> check_route_admits(const wire::Route& route, const Client& client) {
  if (!route.allows(client.address)) {
    return refuse(kNotAuthorized, "this IP address is not allowed to connect to this endpoint",
                  "Add the address to the project's allowed_ips.");
  }
  if (route.disabled) return refuse(kCannotConnectNow, disabled_message(client.greeting.target, route));
  return {};
}

}  // namespace

PasswordThrottle::Attempt PasswordCheck::attempt() const {
  return {client_.address, client_.greeting.target.id, client_.greeting.role};
}

Task<ClientResult<void>> PasswordCheck::find_verifier() {
  const Target& target = client_.greeting.target;
  Result<wire::Route> route = co_await worker_.endpoints.find_route(target.id);
  // A role that does not exist gets a fake SCRAM verifier, so that it cannot be told from a real role. A real role
  // has the same salt at all endpoints and branches that share it, so the fake salt is derived from the project and
  // not from the endpoint. Otherwise a client could compare the salts of two endpoints to learn which roles exist.
  const std::string scope = route ? route->project : target.id;
  client_.verifier = auth::mock_verifier(shared_.secret, scope + " " + client_.greeting.role);
  if (!route && route.error().code == ErrorCode::kNotFound) co_return ClientResult<void>();
  if (!route) {
    [&] {
      log::info("could not read the route of an endpoint", {{"endpoint", target.id}, {"error", route.error()}});
    }();
    co_return refuse(kCannotConnectNow, fmt::format("{} is not available", target.id),
                     "See the proxy's log for the reason.");
  }
  HELIUM_CO_TRY(check_route_admits(*route, client_));
  client_.route = std::move(*route);

  const std::string network = network_key(client_.address);
  const SharedLimit::Slot address_slot(shared_.role_lookups_by_address, target.id + " " + network);
  const SharedLimit::Slot endpoint_slot(shared_.role_lookups_by_endpoint, target.id);
  const SharedLimit::Slot project_slot(shared_.role_lookups, client_.route.project);
  if (address_slot.exceeds_limit() || endpoint_slot.exceeds_limit() || project_slot.exceeds_limit())
    co_return refuse(kTooManyConnections, fmt::format("too many clients are waiting for {}", target.id));
  connection_.stream.set_deadline(kNever);
  const Clock::time_point deadline = Clock::now() + shared_.wait_timeout();
  if (shared_.directory.uses_relay()) {
    HELIUM_CO_ASSIGN(client_.route, co_await worker_.endpoints.confirm_route(target, deadline));
    HELIUM_CO_TRY(check_route_admits(client_.route, client_));
  }
  if (!client_.route.pending_roles.empty()) {
    HELIUM_CO_TRY(co_await worker_.endpoints.wait_while_pending(target, &wire::Route::pending_roles,
                                                                client_.greeting.role, deadline));
  }
  HELIUM_CO_ASSIGN(const wire::LinkRole role,
                   co_await worker_.endpoints.fetch_role(target, client_.greeting.role, deadline));
  connection_.restart_login_timeout();
  // If superusers may not log in through the proxy, keep the fake SCRAM verifier that nonexistent roles get. Every
  // password then fails, so the superuser's password cannot be guessed over the network.
  if (role.is_superuser && !shared_.limits.allows_superusers) co_return ClientResult<void>();
  // The same applies to a role for tokens. A session of that role could change the password that the proxy uses.
  if (!client_.has_token && client_.route.tokens.passwords.contains(client_.greeting.role))
    co_return ClientResult<void>();
  client_.role_is_from_copy = role.is_from_copy;
  const std::optional<auth::ScramVerifier> verifier = auth::parse_verifier(role.verifier);
  if (verifier && role.valid_until > static_cast<uint64_t>(std::time(nullptr))) client_.verifier = *verifier;
  client_.role_oid = role.oid;
  co_return ClientResult<void>();
}

// A request with a token has the proxy's own password, so it is no guess, and the guesses of others do not delay it.
Task<ClientResult<void>> PasswordCheck::wait_for_throttle() {
  connection_.stream.set_deadline(kNever);
  for (const Clock::time_point since = Clock::now(); !connection_.is_evicted();) {
    const Clock::time_point now = Clock::now();
    const Clock::time_point allowed_at =
        client_.has_token ? now : shared_.password_throttle.reserve_check(now, attempt(), since);
    if (allowed_at == now) {
      connection_.restart_login_timeout();
      co_return ClientResult<void>();
    }
    co_await sleep_for(allowed_at - now);
    if (connection_.stream.has_peer_closed()) break;  // it must not take the turn of a client that still waits
  }
  co_return close_silently();
}

std::unexpected<Refusal> PasswordCheck::wrong_password() {
  if (!client_.has_token) shared_.password_throttle.record_failure(Clock::now(), attempt());
  return refuse(
      kWrongPassword, fmt::format("password authentication failed for user \"{}\"", printable(client_.greeting.role)),
      "Check the endpoint id, the role name and the password. A password that is stored as MD5 must be set again. "
      "A superuser can log in only if the operator allows it.");
}

ClientResult<void> PasswordCheck::accept() {
  if (!client_.has_token) shared_.password_throttle.record_success(Clock::now(), attempt());
  if (client_.role_oid != 0) return {};
  return refuse(kNotAuthorized, fmt::format("role \"{}\" is not permitted to log in", client_.greeting.role));
}

Task<ClientResult<void>> PasswordCheck::check_cleartext(const std::string& password) {
  HELIUM_CO_TRY(co_await find_verifier());
  if (client_.verifier.iterations > kMaxCleartextIterations) co_return wrong_password();
  const std::string network = network_key(client_.address);
  std::optional<auth::ScramKey> key = shared_.key_cache.find(Clock::now(), client_.verifier, password);
  if (!key) {
    const std::function<void()> hash = [&] {
      if (connection_.is_evicted()) return;  // wait_for_throttle() refuses such a client
      // Another client may have sent the same password while this one was waiting.
      key = shared_.key_cache.find(Clock::now(), client_.verifier, password);
      if (!key) key = auth::check_password(client_.verifier, sasl_prepared(password));
      if (key) shared_.key_cache.add(Clock::now(), client_.verifier, password, *key);
    };
    HELIUM_CO_TRY(co_await worker_.credential_checks.run(network, hash));
  } else if (!client_.has_token) {
    // Otherwise an attacker could recognize a correct guess by its earlier response, before the wrong ones are counted.
    HELIUM_CO_TRY(co_await worker_.credential_checks.wait_for_earlier_work(network));
  }
  HELIUM_CO_TRY(co_await wait_for_throttle());
  if (!key) co_return wrong_password();
  client_.key = *key;
  co_return ClientResult<void>();
}

}  // namespace helium::proxy
