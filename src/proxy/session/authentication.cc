#include "proxy/session/authentication.h"

#include <fmt/format.h>

#include "common/auth/random.h"
#include "common/wire/pgwire.h"
#include "proxy/routing/control_request.h"
#include "proxy/session/cancel_request.h"
#include "proxy/session/password_check.h"

namespace helium::proxy {
namespace {

constexpr size_t kPasswordMessageBytes = 2048;
constexpr std::string_view kTicketPrefix = "ticket=";

bool is_well_formed_ticket(std::string_view ticket) {
  return ticket.size() <= 200 &&
         ticket.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-") == ticket.npos;
}

// Returns the greeting of a client that has asked for what its ticket grants. Only the settings are taken from the
// client's own greeting. A default ends a forgotten transaction, which would keep the endpoint awake.
ClientResult<Greeting> greeting_for_ticket(const Greeting& own, ControlResponse& ticket) {
  StartupParameters parameters{{"idle_in_transaction_session_timeout", "5min"}};
  std::string options = "endpoint=" + ticket["id"];
  if (!ticket["lsn"].empty()) options += " neon_lsn:" + ticket["lsn"];
  if (!ticket["timestamp"].empty()) options += " neon_timestamp:" + ticket["timestamp"];
  for (const auto& [name, value] : own.parameters) {
    if (name == "options")
      options += " " + value;
    else if (name != "database" && name != "replication")
      parameters.emplace_back(name, value);
  }
  // PostgreSQL applies the parameters after `options` and in their order, so the client cannot override this one.
  if (ticket["hides_secrets"] == "on") parameters.emplace_back("helium.hides_secrets", "on");
  parameters.insert(parameters.end(),
                    {{"user", ticket["role"]}, {"database", ticket["database"]}, {"options", options}});
  return read_greeting("", own.minor_version, parameters);
}

class Authentication {
 public:
  Authentication(Worker& worker, Connection& connection, Client& client)
      : worker_(worker),
        shared_(worker.shared),
        connection_(connection),
        stream_(connection.stream),
        client_(client),
        target_(client.greeting.target),
        check_(worker, connection, client) {}

  Task<ClientResult<void>> run() {
    HELIUM_CO_ASSIGN(client_.greeting, co_await read_startup());
    if (!stream_.has_tls() && !is_loopback(client_.address) &&
        !is_in_any(shared_.limits.local_networks, client_.address))
      co_return refuse(kNotAuthorized, "TLS is required", "Connect with sslmode=require.");
    const Bytes negotiation = negotiate(client_.greeting, pg_version());
    co_await stream_.write(as_text(negotiation));
    if (target_.id.empty() || stream_.is_websocket()) {
      HELIUM_CO_TRY(co_await authenticate_with_cleartext());
    } else {
      HELIUM_CO_TRY(co_await authenticate_with_scram());
    }
    const ClientResult<void> accepted = check_.accept();
    // If the password is correct but the role may not log in, send the same messages as PostgreSQL would.
    if (!accepted) co_await send_auth_message(kAuthOk, "");
    co_return accepted;
  }

 private:
  // Returns the endpoint's PostgreSQL major version, for negotiating the protocol version. Returns 0 if the client
  // requested protocol 3.0, which needs no negotiation, if the endpoint does not exist, or if the client has not named
  // its endpoint yet (it may do so in its password).
  int pg_version() const {
    if (client_.greeting.minor_version == 0 || target_.id.empty()) return 0;
    return shared_.directory.route(target_.id).value_or(wire::Route()).pg_version;
  }

  Task<ClientResult<Greeting>> read_startup() {
    using enum wire::StartupKind;
    for (bool tls_requested = false, gss_requested = false;;) {
      HELIUM_CO_ASSIGN(const std::string body, co_await stream_.read_packet(wire::kMaxStartupPacket));
      const Result<wire::StartupPacket> packet = wire::parse_startup_packet(as_bytes(body));
      if (!packet) {
        const bool is_other_version = packet.error().code == ErrorCode::kInvalid;
        co_return refuse(is_other_version ? kFeatureNotSupported : kProtocolViolation, packet.error().message);
      }
      const auto minor_version = static_cast<uint16_t>(read_u32_at(body, 0));
      if (packet->kind == kStartup)
        co_return read_greeting(connection_.server_name, minor_version, startup_parameters(body));
      if (packet->kind == kCancelRequest) {
        const std::string key = short_cancel_key(body.substr(4));
        if (key.size() == kCancelKeyBytes) co_await cancel_for_client(worker_, key);
        co_return close_silently();
      }
      bool& was_requested = packet->kind == kSslRequest ? tls_requested : gss_requested;
      if ((stream_.has_tls() && !stream_.is_websocket()) || std::exchange(was_requested, true)) {
        co_return refuse(kProtocolViolation, "encryption was already negotiated on this connection");
      }
      const bool starts_tls = packet->kind == kSslRequest && !stream_.is_websocket();
      const std::string_view response = starts_tls ? "S" : "N";
      co_await stream_.write(response);
      if (!starts_tls) continue;
      HELIUM_CO_TRY(co_await stream_.accept_tls(shared_.tls.get()));
      if (!stream_.alpn().empty() && stream_.alpn() != kPostgresAlpn)
        co_return refuse(kProtocolViolation, "the ALPN protocol after an SSLRequest must be \"postgresql\"");
      connection_.server_name = stream_.server_name();
    }
  }

  Task<ClientResult<void>> authenticate_with_scram() {
    HELIUM_CO_TRY(co_await check_.find_verifier());
    auth::ScramServer scram(client_.verifier, stream_.has_tls() ? stream_.channel_binding() : Bytes(),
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
    HELIUM_CO_TRY(co_await check_.wait_for_throttle());
    const Result<std::string> signature = scram.last(last);
    if (!signature && signature.error().code == ErrorCode::kInvalid) co_return check_.wrong_password();
    if (!signature) co_return refuse(kProtocolViolation, signature.error().message);
    client_.key = scram.client_key();
    co_await send_auth_message(kAuthSaslFinal, *signature);
    co_return ClientResult<void>();
  }

  // Authenticates with a cleartext password. This is for clients that can name their endpoint only inside the password,
  // and for WebSocket clients, which send the password without waiting for the request.
  Task<ClientResult<void>> authenticate_with_cleartext() {
    if (!stream_.has_tls() && !stream_.is_websocket()) co_return no_endpoint_specified();
    HELIUM_CO_ASSIGN(const std::string response, co_await request_auth_response(kAuthCleartext, ""));
    std::string password = response.c_str();
    if (target_.id.empty() && stream_.is_websocket() && password.starts_with(kTicketPrefix)) {
      const std::string ticket = password.substr(kTicketPrefix.size());
      HELIUM_CO_ASSIGN(password, co_await redeem(ticket));
    } else if (target_.id.empty()) {
      HELIUM_CO_ASSIGN(password, take_endpoint_from_password(password, target_));
    }
    co_return co_await check_.check_cleartext(password);
  }

  // Exchanges a ticket at the control plane for a target, a role and a database, which replace those of the greeting.
  // Returns the role's password, which then gets the same checks as one from the client.
  Task<ClientResult<std::string>> redeem(const std::string& ticket) {
    if (!is_well_formed_ticket(ticket)) co_return refuse(kNotAuthorized, "malformed ticket");
    const std::string request =
        fmt::format(R"({{"ticket":"{}","address":"{}"}})", ticket, format_address(client_.address));
    const Clock::time_point deadline = Clock::now() + shared_.login_timeout();
    Result<ControlResponse> granted =
        co_await post_to_control(worker_.io, shared_.directory, "/redeem", request, deadline);
    if (!granted) {
      co_return refuse(granted.error().code == ErrorCode::kInvalid ? kNotAuthorized : kCannotConnectNow,
                       "could not redeem the ticket: " + granted.error().message);
    }
    HELIUM_CO_ASSIGN(client_.greeting, greeting_for_ticket(client_.greeting, *granted));
    client_.grant = (*granted)["grant"];
    target_.is_pooled = false;  // Only a session with its own backend has its grant checked.
    co_return (*granted)["password"];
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

  Worker& worker_;
  Shared& shared_;
  Connection& connection_;
  Stream& stream_;
  Client& client_;
  Target& target_;
  PasswordCheck check_;
};

}  // namespace

Task<ClientResult<void>> authenticate(Worker& worker, Connection& connection, Client& client) {
  Authentication authentication(worker, connection, client);
  co_return co_await authentication.run();
}

}  // namespace helium::proxy
