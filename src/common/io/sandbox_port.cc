#include "common/io/sandbox_port.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <cstddef>

#include "common/io/daemon_user.h"

namespace helium {
namespace {

// `attach` is bind or connect. The socket is non-blocking.
Fd abstract_socket(const HostPort& address, int (*attach)(int, const sockaddr*, socklen_t)) {
  const std::string name = "helium-storage-" + to_string(address);
  sockaddr_un path{.sun_family = AF_UNIX};
  if (name.copy(path.sun_path + 1, sizeof(path.sun_path) - 1) < name.size()) return {};
  Fd socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  const socklen_t size = offsetof(sockaddr_un, sun_path) + 1 + name.size();
  return attach(socket.get(), reinterpret_cast<const sockaddr*>(&path), size) == 0 ? std::move(socket) : Fd();
}

// Returns the pid of the other end, or 0 unless that is a process in this PID namespace whose user is accepted.
pid_t peer_pid(const Fd& socket, bool (*accepts)(uid_t)) {
  ucred peer{};
  socklen_t size = sizeof(peer);
  return ::getsockopt(socket.get(), SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && accepts(peer.uid) ? peer.pid : 0;
}

bool is_root_user(uid_t uid) { return uid == 0; }
bool may_serve_sandboxes(uid_t uid) { return uid == 0 || is_storage_user(uid); }

}  // namespace

Fd listen_for_sandboxes(const HostPort& address) {
  Fd listener = may_serve_sandboxes(::geteuid()) && address.port != 0 ? abstract_socket(address, ::bind) : Fd();
  return listener && ::listen(listener.get(), SOMAXCONN) == 0 ? std::move(listener) : Fd();
}

Fd connect_for_sandbox(const HostPort& address) {
  Fd socket = abstract_socket(address, ::connect);
  return socket && peer_pid(socket, may_serve_sandboxes) != 0 && ::fcntl(socket.get(), F_SETFL, 0) == 0
             ? std::move(socket)
             : Fd();
}

Result<Fd> accept_tcp_or_sandbox(const Fd& tcp, const Fd& for_sandboxes, pid_t& supervisor) {
  supervisor = 0;
  while (for_sandboxes) {
    pollfd listeners[] = {{tcp.get(), POLLIN, 0}, {for_sandboxes.get(), POLLIN, 0}};
    if (::poll(listeners, 2, -1) < 0 && errno != EINTR) return fail_errno("could not wait for a connection", errno);
    if (listeners[0].revents != 0) break;
    Fd socket(::accept4(for_sandboxes.get(), nullptr, nullptr, SOCK_CLOEXEC));
    if (!socket && errno != EAGAIN) return fail_errno("could not accept a connection", errno);
    if (socket && (supervisor = peer_pid(socket, is_root_user)) != 0) return socket;
  }
  return tcp_accept(tcp);
}

}  // namespace helium
