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
  const auto set = [socket](int level, int name, int value) { ::setsockopt(socket, level, name, &value, sizeof(value)); };
  set(IPPROTO_TCP, TCP_NODELAY, 1);
  set(SOL_SOCKET, SO_KEEPALIVE, 1);
  set(IPPROTO_TCP, TCP_KEEPIDLE, 60);
  set(IPPROTO_TCP, TCP_KEEPINTVL, 15);
}

class Session {
 public:
  using Self = std::shared_ptr<Session>;  // each task of the session holds one

  Session(Worker& worker, Fd socket) : worker_(worker), shared_(worker.shared), client_(worker.io, std::move(socket)) {
    shared_.metrics.connections.Increment();
  }
  ~Session() {
    shared_.cancel_keys.remove(cancel_key_);
    if (usage_) usage_->sessions.Decrement();
    shared_.metrics.connections.Decrement();
  }

  // Authenticates the client, logs it in and starts the relay tasks. This coroutine then ends, so the client's key is
  // not kept for the rest of the session.
  Task<> begin(Self self) {
    const std::optional<wire::IpAddress> address = address_of_peer(client_.descriptor());
    if (!address) co_return;
    tune_client_socket(client_.descriptor());
    Client client{*address};
    const Verdict<void> admitted = co_await admit(client);
    if (!admitted && admitted.error().sqlstate.empty()) co_return;
    const Bytes answer = admitted ? welcome() : send_away(client, admitted.error());
    client_.end_at(Clock::now() + shared_.patience());
    co_await client_.write(as_text(answer));
    if (!admitted) co_return;
    client_.end_at(kNever);
    // Without this timeout, a client that reads nothing would outlive its backend and keep the endpoint awake.
    backend_.stream->on_hang_up([self] { self->client_.end_at(Clock::now() + self->shared_.patience()); });
    spawn(worker_.io, relay_requests(self));
    spawn(worker_.io, relay_answers(self));
  }

 private:
  Task<Verdict<void>> admit(Client& client) {
    HELIUM_CO_TRY(co_await authenticate(worker_, client_, client));
    client_.end_at(kNever);
    usage_ = shared_.metrics.usage(client.greeting.target.id, client.route);
    usage_->sessions.Increment();
    if (const uint32_t limit = shared_.limits.sessions_per_endpoint; usage_->sessions.Value() > limit) {
      co_return refuse(kTooManyConnections, fmt::format("too many connections to this endpoint: the proxy allows at most {}", limit));
    }
    const auto log_in_to_target = client.greeting.target.is_in_the_past() ? log_in_to_past : log_in;
    HELIUM_CO_ASSIGN(backend_, co_await log_in_to_target(worker_, client));
    note_traffic();
    co_return Verdict<void>();
  }

  Bytes welcome() {
    usage_->logins.Increment();
    cancel_key_ = shared_.cancel_keys.add({backend_.link->folder(), backend_.link->postgres().port, backend_.key});
    return backend_.welcome.begin('K').raw(as_bytes(cancel_key_)).end().take();
  }

  Bytes send_away(const Client& client, const Refusal& refusal) {
    char address[INET6_ADDRSTRLEN];
    log::info("refused a client", {{"address", ::inet_ntop(AF_INET6, client.address.data(), address, sizeof(address))},
                                      {"endpoint", client.greeting.target.id},
                                      {"why", printable(refusal.message.substr(0, 1000))}});
    shared_.metrics.count_refusal(refusal.sqlstate);
    if (const ByteView response = as_bytes(refusal.response); !response.empty())
      return {response.begin(), response.end()};
    return wire::MessageWriter().error_response("FATAL", refusal.sqlstate, refusal.message, refusal.hint).take();
  }

  void note_traffic() {
    if (!traffic_.is_busy()) busy_.reset();
    else if (!busy_) busy_.emplace(*backend_.link);
  }

  // Relays from the client to PostgreSQL. When this direction ends, PostgreSQL's remaining output still reaches the
  // client, most importantly the reason for a shutdown.
  Task<> relay_requests([[maybe_unused]] Self self) {
    for (bool goes_on = true; goes_on;) {
      std::string_view bytes = co_await client_.read_some();
      if (bytes.empty()) {
        // A client may close its sending side and still wait for responses. PostgreSQL exits when it has sent them.
        ::shutdown(backend_.stream->descriptor(), SHUT_WR);
        co_return;
      }
      std::string held;
      if (!backend_.link->is_open()) {
        bytes = held.assign(bytes);
        const bool is_open = co_await backend_.link->wait_until_open(Clock::now() + shared_.patience());
        if (!is_open) break;
      }
      traffic_.from_client(as_bytes(bytes));
      note_traffic();
      usage_->ingress_bytes.Increment(static_cast<double>(bytes.size()));
      goes_on = co_await backend_.stream->write(bytes);
    }
    client_.end_at(Clock::now() + shared_.patience());
    backend_.stream->end_at(Clock::now() + shared_.patience());
  }

  Task<> relay_answers([[maybe_unused]] Self self) {
    for (bool goes_on = true; goes_on;) {
      const std::string_view bytes = co_await backend_.stream->read_some();
      if (bytes.empty()) break;
      traffic_.from_server(as_bytes(bytes));
      note_traffic();
      usage_->egress_bytes.Increment(static_cast<double>(bytes.size()));
      goes_on = co_await client_.write(bytes);
    }
    client_.end();
    backend_.stream->end();
  }

  Worker& worker_;
  Shared& shared_;
  Stream client_;
  Backend backend_;
  std::shared_ptr<Usage> usage_;
  std::string cancel_key_;
  Traffic traffic_;
  std::optional<AgentLink::Busy> busy_;
};

}  // namespace

void start_session(Worker& worker, Fd socket) {
  auto session = std::make_shared<Session>(worker, std::move(socket));
  Session& self = *session;
  spawn(worker.io, self.begin(std::move(session)));
}

}  // namespace helium::proxy
