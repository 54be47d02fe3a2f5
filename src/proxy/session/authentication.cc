#include "proxy/session/authentication.h"

#include <fmt/format.h>
#include <sys/socket.h>

#include <atomic>
#include <boost/asio/post.hpp>
#include <ctime>

#include "common/auth/random.h"
#include "common/base/log.h"
#include "common/wire/pgwire.h"

namespace helium::proxy {
namespace {

constexpr size_t kPasswordMessageBytes = 2048;
// Limits the hashing work for a cleartext password, because tenants choose the iteration count.
constexpr uint32_t kMaxCleartextIterations = 100'000;
constexpr size_t kMaxHashesWaiting = 256;

class Authentication {
 public:
  Authentication(Worker& worker, Stream& stream, Client& client)
      : worker_(worker),
        shared_(worker.shared),
        stream_(stream),
        client_(client),
        target_(client.greeting.target),
        pending_auth_slot_(shared_.pending_auth, client.address, [this, descriptor = stream.descriptor()] {
          shared_.metrics.evictions.Increment();
          is_evicted_ = true;
          ::shutdown(descriptor, SHUT_RDWR);
        }) {}

  Task<ClientResult<void>> run() {
    restart_login_timeout();
    HELIUM_CO_ASSIGN(client_.greeting, co_await read_startup());
    if (!stream_.has_tls() && !is_loopback(client_.address))
      co_return refuse(kNotAuthorized, "TLS is required", "Connect with sslmode=require.");
    const Bytes negotiation = negotiate(client_.greeting, pg_version());
    co_await stream_.write(as_text(negotiation));
    if (target_.id.empty()) {
      HELIUM_CO_TRY(co_await authenticate_with_cleartext());
    } else {
      HELIUM_CO_TRY(co_await authenticate_with_scram());
    }
    shared_.password_throttle.record_success(Clock::now(), attempt());
    if (client_.role_oid != 0) co_return ClientResult<void>();
    // The password is correct, but the role may not log in. Send the same messages as PostgreSQL would, so that such a
    // role cannot wake the endpoint.
    co_await send_auth_message(kAuthOk, "");
    co_return refuse(kNotAuthorized, fmt::format("role \"{}\" is not permitted to log in", client_.greeting.role));
  }

 private:
  void restart_login_timeout() {
    stream_.set_deadline(Clock::now() + std::chrono::seconds(shared_.limits.login_seconds));
  }

  // Returns the endpoint's PostgreSQL major version, for negotiating the protocol version. Returns 0 if the client
  // requested protocol 3.0, which needs no negotiation, if the endpoint does not exist, or if the client has not named
  // its endpoint yet (it may do so in its password).
  int pg_version() const {
    if (client_.greeting.minor_version == 0 || target_.id.empty()) return 0;
    return shared_.directory.route(target_.id).value_or(wire::Route()).pg_version;
  }

  Task<ClientResult<Greeting>> read_startup() {
    using enum wire::StartupKind;
    const bool is_direct = co_await stream_.begins_with_tls();
    if (is_direct) {
      HELIUM_CO_TRY(co_await stream_.accept_tls(shared_.tls));
      if (!stream_.has_alpn())
        co_return refuse(kProtocolViolation, "a direct TLS connection requires the ALPN protocol \"postgresql\"");
    }
    for (bool gss_requested = false;;) {
      HELIUM_CO_ASSIGN(const std::string body, co_await stream_.read_packet(wire::kMaxStartupPacket));
      const Result<wire::StartupPacket> packet = wire::parse_startup_packet(as_bytes(body));
      if (!packet) {
        const bool is_other_version = packet.error().code == ErrorCode::kInvalid;
        co_return refuse(is_other_version ? kFeatureNotSupported : kProtocolViolation, packet.error().message);
      }
      const auto minor_version = static_cast<uint16_t>(read_u32_at(body, 0));
      if (packet->kind == kStartup)
        co_return read_greeting(stream_.server_name(), minor_version, startup_parameters(body));
      if (packet->kind == kCancelRequest) {
        const std::string key = short_cancel_key(body.substr(4));
        if (key.size() == kCancelKeyBytes) co_await cancel(key);
        co_return close_silently();
      }
      if (stream_.has_tls() || (packet->kind == kGssEncRequest && std::exchange(gss_requested, true))) {
        co_return refuse(kProtocolViolation, "encryption was already negotiated on this connection");
      }
      const std::string_view response = packet->kind == kSslRequest ? "S" : "N";
      co_await stream_.write(response);
      if (packet->kind != kSslRequest) continue;
      HELIUM_CO_TRY(co_await stream_.accept_tls(shared_.tls));
    }
  }

  // Forwards a cancel request and waits until PostgreSQL has handled it. The client treats the closing of its
  // connection as the signal that its next statement will not be canceled.
  Task<> cancel(const std::string& key) {
    Result<Fd> socket = shared_.cancel_keys.cancel(shared_.directory, key);
    if (!socket) {
      shared_.on_unknown_cancel_key(key);
      co_return;
    }
    Stream postgres(worker_.io, std::move(*socket));
    postgres.set_deadline(Clock::now() + shared_.wait_timeout());
    co_await postgres.read_some();
  }

  Task<ClientResult<void>> find_verifier() {
    HELIUM_CO_TRY(check_not_locked_out());
    Result<wire::Route> route = shared_.directory.route(target_.id);
    // A role that does not exist gets a fake SCRAM verifier, so that it cannot be told from a real role. A real role
    // has the same salt at all endpoints and branches that share it, so the fake salt is derived from the project and
    // not from the endpoint. Otherwise a client could compare the salts of two endpoints to learn which roles exist.
    const std::string scope = route ? route->project : target_.id;
    client_.verifier = auth::mock_verifier(shared_.secret, scope + " " + client_.greeting.role);
    if (!route && route.error().code == ErrorCode::kNotFound) co_return ClientResult<void>();
    if (!route) {
      [&] {
        log::info("could not read the route of an endpoint", {{"endpoint", target_.id}, {"error", route.error()}});
      }();
      co_return refuse(kCannotConnectNow, fmt::format("{} is not available", target_.id),
                       "See the proxy's log for the reason.");
    }
    if (!route->allows(client_.address)) {
      co_return refuse(kNotAuthorized, "this IP address is not allowed to connect to this endpoint",
                       "Add the address to the project's allowed_ips.");
    }
    if (route->disabled) co_return refuse(kCannotConnectNow, disabled_message(target_, *route));
    client_.route = std::move(*route);

    const RoleLookupLimiter::Slot lookup_slot(shared_.role_lookups, target_.id);
    if (lookup_slot.exceeds_limit())
      co_return refuse(kTooManyConnections, fmt::format("too many clients are waiting for {}", target_.id));
    stream_.set_deadline(kNever);
    const Clock::time_point deadline = Clock::now() + shared_.wait_timeout();
    if (!client_.route.pending_roles.empty()) {
      HELIUM_CO_TRY(co_await worker_.endpoints.wait_while_pending(target_, &wire::Route::pending_roles,
                                                                  client_.greeting.role, deadline));
    }
    HELIUM_CO_ASSIGN(const wire::LinkRole role,
                     co_await worker_.endpoints.fetch_role(target_, client_.greeting.role, deadline));
    restart_login_timeout();
    // If superusers may not log in through the proxy, keep the fake SCRAM verifier that nonexistent roles get. Every
    // password then fails, so the superuser's password cannot be guessed over the network.
    if (role.is_superuser && !shared_.limits.allows_superusers) co_return ClientResult<void>();
    client_.role_is_from_copy = role.is_from_copy;
    const std::optional<auth::ScramVerifier> verifier = auth::parse_verifier(role.verifier);
    if (verifier && role.valid_until > static_cast<uint64_t>(std::time(nullptr))) client_.verifier = *verifier;
    client_.role_oid = role.oid;
    co_return ClientResult<void>();
  }

  Task<ClientResult<void>> authenticate_with_scram() {
    HELIUM_CO_TRY(co_await find_verifier());
    auth::ScramServer scram(client_.verifier, stream_.has_tls() ? shared_.tls.binding : Bytes(),
                            auth::random_password());
    wire::MessageWriter offer;
    if (stream_.has_tls()) offer.text(auth::kScramPlus);
    offer.text(auth::kScram).u8(0);
    HELIUM_CO_ASSIGN(const std::string first, co_await request_auth_response(kAuthSasl, as_text(offer.view())));
    const std::string_view mechanism = first.c_str();
    const size_t start = mechanism.size() + 1 + 4;
    std::string client_first = first.substr(std::min(start, first.size()));
    // A length of -1 means that there is no initial response. The client sends its first message after an empty
    // challenge.
    if (start == first.size() && read_u32_at(first, start - 4) == UINT32_MAX) {
      HELIUM_CO_ASSIGN(client_first, co_await request_auth_response(kAuthSaslContinue, ""));
    } else if (start + read_u32_at(first, start - 4) != first.size()) {
      co_return refuse(kProtocolViolation, "malformed SASLInitialResponse");
    }
    const Result<std::string> challenge = scram.first(mechanism, client_first);
    if (!challenge) co_return refuse(kProtocolViolation, challenge.error().message);

    HELIUM_CO_ASSIGN(const std::string last, co_await request_auth_response(kAuthSaslContinue, *challenge));
    HELIUM_CO_TRY(co_await wait_for_throttle());
    const Result<std::string> signature = scram.last(last);
    if (!signature && signature.error().code == ErrorCode::kInvalid) co_return wrong_password();
    if (!signature) co_return refuse(kProtocolViolation, signature.error().message);
    client_.key = scram.client_key();
    co_await send_auth_message(kAuthSaslFinal, *signature);
    co_return ClientResult<void>();
  }

  // Authenticates with a cleartext password, for clients that can name their endpoint only inside the password.
  Task<ClientResult<void>> authenticate_with_cleartext() {
    if (!stream_.has_tls()) co_return no_endpoint_specified();
    HELIUM_CO_ASSIGN(const std::string response, co_await request_auth_response(kAuthCleartext, ""));
    HELIUM_CO_ASSIGN(const std::string password, take_endpoint_from_password(response.c_str(), target_));
    HELIUM_CO_TRY(co_await find_verifier());
    if (client_.verifier.iterations > kMaxCleartextIterations) co_return wrong_password();
    if (worker_.hashes_waiting >= kMaxHashesWaiting)
      co_return refuse(kTooManyConnections, "too many cleartext passwords are waiting to be checked");

    std::optional<auth::ScramKey> key;
    Signal hashed;
    ++worker_.hashes_waiting;
    asio::post(worker_.hashing, [&] {
      key = auth::check_password(client_.verifier, sasl_prepared(password));
      asio::post(worker_.io, [&hashed] { hashed.notify_all(); });
    });
    co_await hashed.wait(kNever);
    --worker_.hashes_waiting;
    HELIUM_CO_TRY(co_await wait_for_throttle());
    if (!key) co_return wrong_password();
    client_.key = *key;
    co_return ClientResult<void>();
  }

  Task<> send_auth_message(AuthenticationCode code, std::string_view text) {
    wire::MessageWriter out;
    out.begin('R').u32(code).raw(as_bytes(text)).end();
    co_await stream_.write(as_text(out.view()));
  }
  Task<ClientResult<std::string>> request_auth_response(AuthenticationCode code, std::string_view text) {
    co_await send_auth_message(code, text);
    HELIUM_CO_ASSIGN(const Message response, co_await stream_.read_message(kPasswordMessageBytes));
    if (response.type != 'p') co_return refuse(kProtocolViolation, "expected a password message");
    co_return response.payload;
  }

  PasswordThrottle::Attempt attempt() const { return {client_.address, target_.id, client_.greeting.role}; }
  ClientResult<void> check_not_locked_out() {
    if (!shared_.password_throttle.is_locked_out(Clock::now(), attempt())) return {};
    return refuse(kNotAuthorized, "too many wrong passwords for this role from this address", "Try again in a minute.");
  }
  // Delays the client as required by the rate limits on password guessing. Call it just before the client learns
  // whether its password is correct. An earlier check would let many concurrent connections pass before the first
  // failure is counted. A correct password waits too, since otherwise the delay alone would reveal a wrong guess.
  Task<ClientResult<void>> wait_for_throttle() {
    stream_.set_deadline(kNever);
    for (const Clock::time_point since = Clock::now(), deadline = since + shared_.wait_timeout(); !is_evicted_;) {
      HELIUM_CO_TRY(check_not_locked_out());
      const Clock::time_point now = Clock::now(),
                              allowed_at = shared_.password_throttle.reserve_check(now, attempt(), since);
      if (allowed_at == now) {
        restart_login_timeout();
        co_return ClientResult<void>();
      }
      if (allowed_at > deadline) break;
      co_await sleep_for(allowed_at - now);
    }
    co_return refuse(kNotAuthorized, "too many wrong passwords from this address", "Try again in a minute.");
  }
  std::unexpected<Refusal> wrong_password() {
    shared_.password_throttle.record_failure(Clock::now(), attempt());
    return refuse(
        kWrongPassword, fmt::format("password authentication failed for user \"{}\"", printable(client_.greeting.role)),
        "Check the endpoint id, the role name and the password. A password that is stored as MD5 must be set again. "
        "A superuser can log in only if the operator allows it.");
  }

  Worker& worker_;
  Shared& shared_;
  Stream& stream_;
  Client& client_;
  Target& target_;
  std::atomic<bool> is_evicted_ = false;
  const PendingAuthLimiter::Slot pending_auth_slot_;
};

}  // namespace

Task<ClientResult<void>> authenticate(Worker& worker, Stream& stream, Client& client) {
  Authentication authentication(worker, stream, client);
  co_return co_await authentication.run();
}

}  // namespace helium::proxy
