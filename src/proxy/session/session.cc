#include "proxy/session/session.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "common/base/log.h"
#include "proxy/session/backend.h"
#include "proxy/routing/point_in_time.h"
#include "proxy/session/traffic.h"

namespace helium::proxy {
namespace {

std::optional<wire::IpAddress> address_of_peer(int socket) {
  sockaddr_in6 peer{};
  socklen_t size = sizeof(peer);
  if (::getpeername(socket, reinterpret_cast<sockaddr*>(&peer), &size) != 0) return std::nullopt;
  if (peer.sin6_family == AF_INET6) return load<wire::IpAddress>(&peer.sin6_addr);
  wire::IpAddress address{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};
  store(&address[12], load<sockaddr_in>(&peer).sin_addr);
  return address;
}

// Enables TCP keepalives. Without them, a client that vanished inside a transaction would hold its locks and keep the
// endpoint awake for hours.
void tune_client_socket(int socket) {
  const auto set = [socket](int level, int name, int value) {
    ::setsockopt(socket, level, name, &value, sizeof(value));
  };
  set(IPPROTO_TCP, TCP_NODELAY, 1);
  set(SOL_SOCKET, SO_KEEPALIVE, 1);
  set(IPPROTO_TCP, TCP_KEEPIDLE, 60);
  set(IPPROTO_TCP, TCP_KEEPINTVL, 15);
}

class Session {
 public:
  using Self = std::shared_ptr<Session>;  // Each task of the session holds one, which keeps the session alive.

  Session(Worker& worker, Fd socket) : worker_(worker), shared_(worker.shared), client_(worker.io, std::move(socket)) {
    shared_.metrics.connections.Increment();
  }
  ~Session() {
    shared_.cancel_keys.remove(cancel_key_);
    if (usage_) usage_->sessions.Decrement();
    shared_.metrics.connections.Decrement();
  }

  // Authenticates the client, logs it in and starts the relay tasks. This coroutine then ends, so the client's SCRAM
  // key is not kept in memory for the rest of the session.
  Task<> begin(Self self) {
    const std::optional<wire::IpAddress> address = address_of_peer(client_.descriptor());
    if (!address) co_return;
    tune_client_socket(client_.descriptor());
    Client client{*address};
    const ClientResult<void> admitted = co_await admit(client);
    if (!admitted && admitted.error().sqlstate.empty()) co_return;
    const Bytes response = admitted ? finish_login() : report_refusal(client, admitted.error());
    client_.set_deadline(Clock::now() + shared_.wait_timeout());
    co_await client_.write(as_text(response));
    if (!admitted) co_return;
    client_.set_deadline(kNever);
    // When the backend disconnects, give the client a limited time to read the remaining output. Otherwise a client
    // that reads nothing would keep the session open, and the endpoint awake, forever.
    backend_.stream->on_disconnect([self] { self->client_.set_deadline(Clock::now() + self->shared_.wait_timeout()); });
    spawn(worker_.io, relay_requests(self));
    spawn(worker_.io, relay_responses(self));
  }

 private:
  Task<ClientResult<void>> admit(Client& client) {
    HELIUM_CO_TRY(co_await authenticate(worker_, client_, client));
    client_.set_deadline(kNever);
    usage_ = shared_.metrics.usage(client.greeting.target.id, client.route);
    usage_->sessions.Increment();
    if (const uint32_t limit = shared_.limits.sessions_per_endpoint; usage_->sessions.Value() > limit) {
      co_return refuse(kTooManyConnections,
                       fmt::format("too many connections to this endpoint: the proxy allows at most {}", limit));
    }
    const auto log_in_to_target = client.greeting.target.is_point_in_time() ? log_in_at_point_in_time : log_in;
    HELIUM_CO_ASSIGN(backend_, co_await log_in_to_target(worker_, client));
    update_busy_state();
    co_return ClientResult<void>();
  }

  Bytes finish_login() {
    usage_->logins.Increment();
    cancel_key_ = shared_.cancel_keys.add({backend_.link->dir(), backend_.link->postgres().port, backend_.key});
    return backend_.login_messages.begin('K').raw(as_bytes(cancel_key_)).end().take();
  }

  Bytes report_refusal(const Client& client, const Refusal& refusal) {
    char address[INET6_ADDRSTRLEN];
    log::info("refused a client", {{"address", ::inet_ntop(AF_INET6, client.address.data(), address, sizeof(address))},
                                   {"endpoint", client.greeting.target.id},
                                   {"why", printable(refusal.message.substr(0, 1000))}});
    shared_.metrics.count_refusal(refusal.sqlstate);
    if (const ByteView response = as_bytes(refusal.response); !response.empty())
      return {response.begin(), response.end()};
    return wire::MessageWriter().error_response("FATAL", refusal.sqlstate, refusal.message, refusal.hint).take();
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
      usage_->ingress_bytes.Increment(static_cast<double>(bytes.size()));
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
      usage_->egress_bytes.Increment(static_cast<double>(bytes.size()));
      is_connected = co_await client_.write(bytes);
    }
    client_.shut_down();
    backend_.stream->shut_down();
  }

  Worker& worker_;
  Shared& shared_;
  Stream client_;
  Backend backend_;
  std::shared_ptr<Usage> usage_;
  std::string cancel_key_;
  Traffic traffic_;
  std::optional<AgentLink::BusyGuard> busy_;
};

}  // namespace

void start_session(Worker& worker, Fd socket) {
  auto session = std::make_shared<Session>(worker, std::move(socket));
  Session& self = *session;
  spawn(worker.io, self.begin(std::move(session)));
}

}  // namespace helium::proxy
