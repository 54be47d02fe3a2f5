#include "proxy/session/session.h"

#include <fmt/format.h>
#include <sys/socket.h>

#include <algorithm>

#include "common/wire/pgwire.h"
#include "proxy/pool/pooled_session.h"
#include "proxy/routing/control_request.h"
#include "proxy/routing/point_in_time.h"
#include "proxy/session/backend.h"
#include "proxy/session/traffic.h"

namespace helium::proxy {
namespace {

constexpr std::chrono::seconds kGrantCheckInterval{2};

// A replication connection and a connection to a point in time always get a backend of their own.
bool uses_pool(const Greeting& greeting) {
  const auto is_replication = [](const auto& parameter) { return parameter.first == "replication"; };
  return greeting.target.is_pooled && !greeting.target.is_point_in_time() &&
         std::ranges::none_of(greeting.parameters, is_replication);
}

// A client that has a PostgreSQL backend of its own.
class Session {
 public:
  using Self = std::shared_ptr<Session>;  // Each task of the session holds one, which keeps the session alive.

  Session(Worker& worker, std::unique_ptr<Connection> connection)
      : worker_(worker),
        shared_(worker.shared),
        connection_(std::move(connection)),
        client_(connection_->stream),
        usage_(connection_->usage()) {}
  ~Session() { shared_.cancel_keys.remove(cancel_key_); }

  // Logs the client in and starts the relay tasks. This coroutine then ends, so the client's SCRAM key is not kept in
  // memory for the rest of the session.
  Task<> begin(Self self, const Client& client) {
    const auto log_in_to_target = client.greeting.target.is_point_in_time() ? log_in_at_point_in_time : log_in;
    ClientResult<Backend> backend = co_await log_in_to_target(worker_, client);
    if (!backend) {
      co_await connection_->send_refusal(client.greeting.target.id, backend.error());
      co_return;
    }
    backend_ = std::move(*backend);
    update_busy_state();
    const Bytes response = finish_login();
    client_.set_deadline(Clock::now() + shared_.wait_timeout());
    co_await client_.write(as_text(response));
    client_.set_deadline(kNever);
    // When the backend disconnects, give the client a limited time to read the remaining output. Otherwise a client
    // that reads nothing would keep the session open, and the endpoint awake, forever.
    backend_.stream->on_disconnect([self] { self->client_.set_deadline(Clock::now() + self->shared_.wait_timeout()); });
    spawn(worker_.io, relay_requests(self));
    spawn(worker_.io, relay_responses(self));
    if (!client.grant.empty()) spawn(worker_.io, watch_grant(worker_, self, client.grant));
  }

 private:
  Bytes finish_login() {
    usage_.logins.Increment();
    cancel_key_ = shared_.cancel_keys.add(
        {backend_.link->dir(), backend_.link->postgres().port, backend_.key, backend_.link->relay_name()});
    return backend_.login_messages.begin('K').raw(as_bytes(cancel_key_)).end().take();
  }

  // Ends a session of the console when its user loses the right to it. While the control plane does not respond, the
  // session stays open.
  static Task<> watch_grant(Worker& worker, std::weak_ptr<Session> session, std::string grant) {
    const std::string request = fmt::format(R"({{"grant":"{}"}})", grant);
    while (true) {
      co_await sleep_for(kGrantCheckInterval);
      if (session.expired()) co_return;
      const Clock::time_point deadline = Clock::now() + worker.shared.login_timeout();
      const Result<ControlResponse> checked =
          co_await post_to_control(worker.io, worker.shared.directory, "/recheck", request, deadline);
      if (checked || checked.error().code != ErrorCode::kInvalid) continue;
      if (const Self self = session.lock()) self->revoke(checked.error().message);
      co_return;
    }
  }

  // Also cancels the running statement, because PostgreSQL would finish and commit it without a client.
  void revoke(const std::string& reason) {
    revocation_ = "access to this database has ended: " + reason;
    backend_.stream->shut_down();
    (void)shared_.cancel_keys.cancel(shared_.directory, short_cancel_key(cancel_key_));
  }

  void update_busy_state() {
    if (!traffic_.is_busy())
      busy_.reset();
    else if (!busy_)
      busy_.emplace(*backend_.link);
  }

  // Relays from the client to PostgreSQL. When this direction ends, PostgreSQL's remaining output still reaches the
  // client, most importantly the reason for a shutdown.
  Task<> relay_requests([[maybe_unused]] Self self) {
    for (bool is_connected = true; is_connected;) {
      std::string_view bytes = co_await client_.read_some();
      if (bytes.empty()) {
        // A client may close its sending side and still wait for responses. PostgreSQL exits when it has sent them.
        ::shutdown(backend_.stream->descriptor(), SHUT_WR);
        co_return;
      }
      std::string held_back;
      if (!backend_.link->is_open()) {
        bytes = held_back.assign(bytes);
        const bool is_open = co_await backend_.link->wait_until_open(Clock::now() + shared_.wait_timeout());
        if (!is_open) break;
      }
      traffic_.from_client(as_bytes(bytes));
      update_busy_state();
      usage_.ingress_bytes.Increment(static_cast<double>(bytes.size()));
      is_connected = co_await backend_.stream->write(bytes);
    }
    client_.set_deadline(Clock::now() + shared_.wait_timeout());
    backend_.stream->set_deadline(Clock::now() + shared_.wait_timeout());
  }

  Task<> relay_responses([[maybe_unused]] Self self) {
    for (bool is_connected = true; is_connected;) {
      const std::string_view bytes = co_await backend_.stream->read_some();
      if (bytes.empty()) break;
      traffic_.from_server(as_bytes(bytes));
      update_busy_state();
      usage_.egress_bytes.Increment(static_cast<double>(bytes.size()));
      is_connected = co_await client_.write(bytes);
    }
    if (!revocation_.empty() && !traffic_.is_busy()) {  // A busy session may be in the middle of a message.
      wire::MessageWriter error;
      error.error_response("FATAL", kNotAuthorized, revocation_, "");
      co_await client_.write(as_text(error.view()));
    }
    client_.shut_down();
    backend_.stream->shut_down();
  }

  Worker& worker_;
  Shared& shared_;
  const std::unique_ptr<Connection> connection_;
  Stream& client_;
  Usage& usage_;
  Backend backend_;
  std::string cancel_key_;
  std::string revocation_;  // The error message for the client, after revoke().
  Traffic traffic_;
  std::optional<AgentLink::BusyGuard> busy_;
};

}  // namespace

Task<> serve_postgres(Worker& worker, std::unique_ptr<Connection> connection) {
  Client client{connection->address};
  ClientResult<void> admitted = co_await authenticate(worker, *connection, client);
  connection->end_authentication();
  if (admitted) admitted = connection->begin_session(client);
  if (!admitted) {
    co_await connection->send_refusal(client.greeting.target.id, admitted.error());
    co_return;
  }
  connection->stream.set_deadline(kNever);
  client.route.tokens = {};  // it can be large, and the client may have to wait long
  if (uses_pool(client.greeting)) {
    start_pooled_session(worker, std::move(connection), std::move(client));
    co_return;
  }
  const auto session = std::make_shared<Session>(worker, std::move(connection));
  co_await session->begin(session, client);
}

}  // namespace helium::proxy
