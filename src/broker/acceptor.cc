#include "broker/acceptor.h"

#include <sys/socket.h>

#include "common/base/threads/thread.h"
#include "common/io/accept_backoff.h"

namespace helium::broker {
namespace {

constexpr size_t kHandshakesMax = 256;
constexpr Timeout kTlsHandshakeTimeout = std::chrono::seconds(5);

}  // namespace

Acceptor::Acceptor(Fd listener, Serve serve)
    : listener_(std::move(listener)), serve_(std::move(serve)), thread_([this] { run(); }) {}

Acceptor::~Acceptor() {
  shutdown_socket(listener_);
  thread_.join();
  MutexLock lock(mutex_);
  for (const int socket : handshakes_) ::shutdown(socket, SHUT_RDWR);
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
    const MutexLock lock(mutex_);
    if (handshakes_.size() >= kHandshakesMax) continue;
    const int number = socket->get();
    Result<std::thread> thread =
        start_thread([this, channel = auth::Channel(std::move(*socket))]() mutable { start_tls(std::move(channel)); });
    if (!thread) continue;
    handshakes_.insert(number);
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
