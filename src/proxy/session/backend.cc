#include "proxy/session/backend.h"

#include <fmt/format.h>

#include "common/auth/random.h"
#include "common/base/threads/backoff.h"
#include "proxy/pool/pool.h"
#include "proxy/session/messages.h"

namespace helium::proxy {
namespace {

constexpr size_t kMaxLoginMessageBytes = 64 << 10;
constexpr Backoff kLoginBackoff{std::chrono::milliseconds(5), std::chrono::milliseconds(200)};
constexpr std::chrono::seconds kSlowLogin{1};

// Returns true if a refused login should be retried. It is not retried at the connection limit of a role, a database or
// the walsenders, because the waiting client would delay clients that this limit does not affect.
bool is_retryable(const Refusal& refusal) {
  constexpr const char* kShuttingDown = "57P01";
  // Recognize the connection limits of a role and of a database by the name of the PostgreSQL function that raised the
  // error. Unlike the message, that name is never translated.
  const bool is_specific_limit = refusal.routine == "InitializeSessionUserId" || refusal.routine == "CheckMyDatabase" ||
                                 refusal.message.contains("max_wal_senders");
  return refusal.sqlstate == kCannotConnectNow || refusal.sqlstate == kShuttingDown ||
         (refusal.sqlstate == kTooManyConnections && !is_specific_limit);
}

std::unexpected<Refusal> no_response() {
  return refuse(kCannotConnectNow, "the endpoint's PostgreSQL server did not respond");
}
std::unexpected<Refusal> auth_protocol_violation() {
  return refuse(kProtocolViolation, "the endpoint's PostgreSQL server violated the authentication protocol");
}

class Login {
 public:
  Login(const Client& client, Backend& backend) : client_(client), backend_(backend), stream_(*backend.stream) {}

  Task<ClientResult<void>> run() {
    const Bytes startup = encode_startup(client_.greeting);
    co_await stream_.write(as_text(startup));
    if (!client_.greeting.target.is_point_in_time()) {
      HELIUM_CO_TRY(co_await authenticate_with_scram());
    }
    HELIUM_CO_TRY(co_await expect(kAuthOk));
    backend_.login_messages.authentication_ok();
    HELIUM_CO_ASSIGN(const Message key, co_await next_message());
    const size_t key_bytes_max = client_.greeting.minor_version >= 2 ? kLongCancelKeyBytes : kCancelKeyBytes;
    if (key.type != 'K' || key.payload.size() < kCancelKeyBytes || key.payload.size() > key_bytes_max)
      co_return auth_protocol_violation();
    backend_.key = key.payload;
    co_return ClientResult<void>();
  }

 private:
  Task<ClientResult<void>> authenticate_with_scram() {
    auth::ScramClient scram(client_.verifier, client_.key, auth::random_password());
    wire::MessageWriter first, last;
    HELIUM_CO_TRY(co_await expect(kAuthSasl));
    first.begin('p')
        .text(auth::kScram)
        .u32(static_cast<uint32_t>(scram.first().size()))
        .raw(as_bytes(scram.first()))
        .end();
    co_await stream_.write(as_text(first.view()));
    HELIUM_CO_ASSIGN(const std::string challenge, co_await expect(kAuthSaslContinue));
    const Result<std::string> proof = scram.last(challenge);
    if (!proof) co_return auth_protocol_violation();
    last.begin('p').raw(as_bytes(*proof)).end();
    co_await stream_.write(as_text(last.view()));
    HELIUM_CO_ASSIGN(const std::string signature, co_await expect(kAuthSaslFinal));
    if (!scram.verify(signature)) co_return auth_protocol_violation();
    co_return ClientResult<void>();
  }

  Task<ClientResult<std::string>> expect(AuthenticationCode code) {
    HELIUM_CO_ASSIGN(const Message message, co_await next_message());
    if (message.type != 'R' || read_u32_at(message.payload, 0) != code) co_return auth_protocol_violation();
    co_return message.payload.substr(4);
  }

  // Returns PostgreSQL's next message. ParameterStatus and notices are appended to `login_messages` instead.
  Task<ClientResult<Message>> next_message() {
    while (backend_.login_messages.view().size() < kMaxLoginMessageBytes) {
      const ClientResult<Message> message = co_await stream_.read_message(kMaxLoginMessageBytes);
      if (!message) co_return no_response();
      if (message->type == 'E') {
        Refusal refusal =
            refuse(std::string(error_field(message->payload, 'C')), std::string(error_field(message->payload, 'M')))
                .error();
        if (refusal.sqlstate.empty()) break;
        refusal.routine = error_field(message->payload, 'R');
        refusal.response = as_text(backend_.login_messages.begin('E').raw(as_bytes(message->payload)).end().view());
        co_return std::unexpected(std::move(refusal));
      }
      if (message->type != 'S' && message->type != 'N') co_return message;
      backend_.login_messages.begin(message->type).raw(as_bytes(message->payload)).end();
    }
    co_return auth_protocol_violation();
  }

  const Client& client_;
  Backend& backend_;
  Stream& stream_;
};

// Holds one of the slots that limit concurrent logins to an endpoint (AgentLink::acquire_login_slot()). A login that
// takes longer than kSlowLogin releases its slot early and continues, because it is probably waiting for a lock rather
// than for CPU time and should not hold up other clients.
class LoginSlot : public std::enable_shared_from_this<LoginSlot> {
 public:
  LoginSlot(asio::io_context& io, Endpoints::Link link) : link_(std::move(link)), slow_login_timer_(io) {}
  ~LoginSlot() { release(); }

  void start_slow_login_timer() {
    slow_login_timer_.expires_after(kSlowLogin);
    slow_login_timer_.async_wait([weak = weak_from_this()](const boost::system::error_code& canceled) {
      if (const std::shared_ptr<LoginSlot> slot = weak.lock(); slot && !canceled) slot->release();
    });
  }

 private:
  void release() {
    if (link_) std::exchange(link_, nullptr)->release_login_slot();
  }

  Endpoints::Link link_;
  asio::steady_timer slow_login_timer_;
};

// Retries the login until it succeeds, fails permanently or times out, or the link ends. If the server has no free
// connections, the timeout restarts whenever another client logs in.
Task<ClientResult<Backend>> log_in_with_retries(Worker& worker, const Client& client, const Endpoints::Link& link,
                                                Clock::time_point arrival_time) {
  co_await link->acquire_login_slot();
  const auto slot = std::make_shared<LoginSlot>(worker.io, link);
  const Clock::time_point start_time = Clock::now();
  ClientResult<void> outcome =
      refuse(kTooManyConnections, "timed out waiting for a free connection slot at the endpoint");
  const auto deadline = [&] {
    return (outcome.error().sqlstate == kTooManyConnections ? std::max(arrival_time, link->last_login()) : start_time) +
           worker.shared.wait_timeout();
  };
  for (auto pause = kLoginBackoff.first; !link->has_ended() && Clock::now() < deadline();
       pause = kLoginBackoff.next(pause)) {
    outcome = no_response();
    slot->start_slow_login_timer();
    if (Result<Fd> socket = link->connect_to_postgres()) {
      Backend backend{link, std::make_unique<Stream>(worker.io, std::move(*socket))};
      backend.stream->set_deadline(Clock::now() + worker.shared.wait_timeout());
      Login login(client, backend);
      outcome = co_await login.run();
      backend.stream->set_deadline(kNever);
      if (outcome) link->record_login();
      if (outcome) co_return std::move(backend);
      if (outcome.error().sqlstate == kTooManyConnections) close_idle_connections(worker, client.greeting.target.id);
      if (!is_retryable(outcome.error())) break;
    }
    co_await sleep_for(pause);
  }
  co_return std::unexpected(outcome.error());
}

Task<ClientResult<void>> check_same_role(AgentLink& link, const Client& client, Clock::time_point deadline) {
  const std::string name = wire::hex_name(client.greeting.role);
  const std::optional<wire::LinkRole> past_role = co_await link.fetch_role(name, deadline);
  if (!past_role) co_return no_response();
  if (past_role->oid == client.role_oid) co_return ClientResult<void>();
  co_return refuse(kNotAuthorized,
                   fmt::format("role \"{}\" could not log in at that time", printable(client.greeting.role)));
}

// Refuses the client if its role is a superuser on the server that the client will use. The check during authentication
// is not enough if it used the roles saved at the last suspend, or if the client connects to a past point in time.
Task<ClientResult<void>> check_no_superuser(AgentLink& link, const Client& client, Clock::time_point deadline) {
  const std::string name = wire::hex_name(client.greeting.role);
  const std::optional<wire::LinkRole> role = co_await link.fetch_role(name, deadline);
  if (!role) co_return no_response();
  if (!role->is_superuser) co_return ClientResult<void>();
  co_return refuse(kNotAuthorized, "a superuser can log in through the proxy only if the operator allows it");
}

}  // namespace

Task<ClientResult<Backend>> log_in(Worker& worker, const Client& client) {
  const Clock::time_point arrival_time = Clock::now(), deadline = arrival_time + worker.shared.wait_timeout();
  if (!client.route.pending_databases.empty()) {
    HELIUM_CO_TRY(co_await worker.endpoints.wait_while_pending(client.greeting.target, &wire::Route::pending_databases,
                                                               client.greeting.database, deadline));
  }
  while (true) {
    HELIUM_CO_ASSIGN(const Endpoints::Link link, co_await worker.endpoints.connect(client.greeting.target, deadline));
    const AgentLink::BusyGuard busy(*link);
    if (client.greeting.target.is_point_in_time()) {
      HELIUM_CO_TRY(co_await check_same_role(*link, client, deadline));
    }
    if (!worker.shared.limits.allows_superusers &&
        (client.role_is_from_copy || client.greeting.target.is_point_in_time())) {
      const ClientResult<void> allowed = co_await check_no_superuser(*link, client, deadline);
      if (!allowed && link->has_ended()) continue;
      if (!allowed) co_return std::unexpected(allowed.error());
    }
    ClientResult<Backend> backend = co_await log_in_with_retries(worker, client, link, arrival_time);
    if (backend || !link->has_ended() || !is_retryable(backend.error())) co_return std::move(backend);
  }
}

}  // namespace helium::proxy
