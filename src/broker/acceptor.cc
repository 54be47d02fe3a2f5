#include "broker/acceptor.h"

#include <netdb.h>
#include <sys/socket.h>

#include <algorithm>
#include <utility>

#include "common/base/threads/thread.h"
#include "common/io/accept_backoff.h"

namespace helium::broker {
namespace {

constexpr size_t kHandshakesMax = 256;
constexpr ptrdiff_t kHandshakesPerPeerMax = 32;  // One machine must not be able to keep the nodes from connecting.
constexpr Timeout kTlsHandshakeTimeout = std::chrono::seconds(5);

std::string peer_address_of(const Fd& socket) {
  sockaddr_storage address{};
  socklen_t size = sizeof(address);
  char host[NI_MAXHOST] = "";
  if (::getpeername(socket.get(), reinterpret_cast<sockaddr*>(&address), &size) == 0)
    ::getnameinfo(reinterpret_cast<sockaddr*>(&address), size, host, sizeof(host), nullptr, 0, NI_NUMERICHOST);
  return host;
}

}  // namespace

Acceptor::Acceptor(Fd listener, Serve serve)
    : listener_(std::move(listener)), serve_(std::move(serve)), thread_([this] { run(); }) {}

Acceptor::~Acceptor() {
  shutdown_socket(listener_);
  thread_.join();
  MutexLock lock(mutex_);
  for (const auto& [socket, address] : handshakes_) ::shutdown(socket, SHUT_RDWR);
  handshake_ended_.wait(lock, [this]() REQUIRES(mutex_) { return handshakes_.empty(); });
}

void Acceptor::run() {
  for (AcceptBackoff backoff;;) {
    Result<Fd> socket = tcp_accept(listener_);
    if (!socket && socket.error().code == ErrorCode::kClosed) return;
    if (!socket) {
      backoff.failed("storage broker", socket.error());
      continue;
    }
    backoff.succeeded("storage broker");
    if (!auth::requires_tls(*socket)) {
      const auth::Peer peer{.is_remote = !is_within_machine(socket->get())};
      serve_(std::move(*socket), peer);
      continue;
    }
    std::string address = peer_address_of(*socket);
    const MutexLock lock(mutex_);
    const auto is_from_peer = [&](const auto& each) { return each.second == address; };
    if (handshakes_.size() >= kHandshakesMax ||
        std::ranges::count_if(handshakes_, is_from_peer) >= kHandshakesPerPeerMax)
      continue;
    const int number = socket->get();
    Result<std::thread> thread =
        start_thread([this, channel = auth::Channel(std::move(*socket))]() mutable { start_tls(std::move(channel)); });
    if (!thread) continue;
    handshakes_.emplace(number, std::move(address));
    thread->detach();
  }
}

void Acceptor::start_tls(auth::Channel channel) {
  const Status accepted = auth::accept_client(channel, kTlsHandshakeTimeout);
  const MutexLock lock(mutex_);
  handshakes_.erase(channel.fd().get());
  handshake_ended_.notify_all();
  if (!accepted) return;
  const auth::Peer peer = channel.peer();
  if (Result<Fd> socket = auth::plain_socket_for(std::move(channel))) serve_(std::move(*socket), peer);
}

}  // namespace helium::broker
