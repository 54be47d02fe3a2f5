#include "common/io/net.h"
#include "common/base/threads/blocking_check.h"
#include "common/io/sandbox_port.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/uio.h>

#include <cerrno>
#include <charconv>
#include <vector>

namespace helium {
namespace {

std::unexpected<Error> fail_net(std::string_view what, int error) {
  std::unexpected<Error> result = fail_errno(what, error);
  switch (error) {
    case ECONNREFUSED:
    case EHOSTUNREACH:
    case ENETUNREACH: result.error().code = ErrorCode::kUnavailable; break;
    case EAGAIN:
    case ETIMEDOUT: result.error().code = ErrorCode::kTimeout; break;
    case ECONNRESET:
    case EPIPE: result.error().code = ErrorCode::kClosed; break;
    default: break;
  }
  return result;
}

union SocketAddress {
  sockaddr any;
  sockaddr_in v4;
  sockaddr_in6 v6;

  bool is_v4() const { return any.sa_family == AF_INET; }
  socklen_t size() const { return is_v4() ? sizeof(v4) : sizeof(v6); }
  in_port_t& port() { return is_v4() ? v4.sin_port : v6.sin6_port; }
};

Result<SocketAddress> resolve(const HostPort& address) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (const int error = getaddrinfo(address.host.c_str(), nullptr, &hints, &found); error != 0) {
    return fail(ErrorCode::kUnavailable,
                fmt::format("could not resolve host '{}': {}", address.host, gai_strerror(error)));
  }
  const addrinfo* chosen = found;
  while (chosen != nullptr && chosen->ai_family != AF_INET) chosen = chosen->ai_next;
  if (chosen == nullptr) chosen = found;
  SocketAddress result{};
  std::memcpy(&result, chosen->ai_addr, chosen->ai_addrlen);
  freeaddrinfo(found);
  result.port() = htons(address.port);
  return result;
}

void set_nodelay(int fd) {
  const int one = 1;
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
}

timeval to_timeval(Timeout timeout) {
  return {timeout.count() / 1000, static_cast<suseconds_t>(timeout.count() % 1000 * 1000)};
}

std::vector<iovec> to_iovecs(std::initializer_list<ByteView> parts) {
  std::vector<iovec> vectors;
  for (const ByteView part : parts) {
    if (!part.empty()) vectors.push_back({const_cast<std::byte*>(part.data()), part.size()});
  }
  return vectors;
}

}  // namespace

std::string to_string(const HostPort& address) {
  const bool is_ipv6 = address.host.contains(':') && !address.host.contains('/');
  return is_ipv6 ? fmt::format("[{}]:{}", address.host, address.port)
                 : fmt::format("{}:{}", address.host, address.port);
}

Result<HostPort> parse_host_port(std::string_view text) {
  const size_t colon = text.rfind(':');
  HostPort address;
  if (colon != std::string_view::npos && colon > 0) {
    const bool has_brackets = colon > 2 && text.starts_with('[') && text[colon - 1] == ']';
    address.host = has_brackets ? text.substr(1, colon - 2) : text.substr(0, colon);
    const std::string_view port = text.substr(colon + 1);
    const auto [end, error] = std::from_chars(port.data(), port.data() + port.size(), address.port);
    if (!port.empty() && error == std::errc() && end == port.data() + port.size()) return address;
  }
  return fail(ErrorCode::kInvalid, fmt::format("'{}' is not an address: expected HOST:PORT", text));
}

Result<Fd> tcp_listen(const HostPort& address) {
  HELIUM_ASSIGN(const SocketAddress socket_address, resolve(address));
  Fd fd(socket(socket_address.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (!fd) return fail_errno("could not create a socket", errno);
  const int one = 1;
  setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
  const std::string what = fmt::format("could not listen on {}", to_string(address));
  if (bind(fd.get(), &socket_address.any, socket_address.size()) != 0) return fail_errno(what, errno);
  if (listen(fd.get(), 512) != 0) return fail_errno(what, errno);
  return fd;
}

uint16_t local_port(const Fd& socket) {
  SocketAddress socket_address{};
  socklen_t size = sizeof(socket_address);
  if (getsockname(socket.get(), &socket_address.any, &size) != 0) return 0;
  return ntohs(socket_address.port());
}

bool is_within_machine(int socket) {
  SocketAddress local{}, remote{};
  socklen_t local_size = sizeof(local), remote_size = sizeof(remote);
  if (getsockname(socket, &local.any, &local_size) != 0) return false;
  if (local.any.sa_family == AF_UNIX) return true;
  if (getpeername(socket, &remote.any, &remote_size) != 0) return false;
  return local.is_v4() ? local.v4.sin_addr.s_addr == remote.v4.sin_addr.s_addr
                       : IN6_ARE_ADDR_EQUAL(&local.v6.sin6_addr, &remote.v6.sin6_addr);
}

Result<Fd> tcp_accept(const Fd& listener) {
  while (true) {
    Fd fd(accept4(listener.get(), nullptr, nullptr, SOCK_CLOEXEC));
    if (fd) {
      set_nodelay(fd.get());
      return fd;
    }
    if (errno == EINTR || errno == ECONNABORTED) continue;
    if (errno == EINVAL) return fail(ErrorCode::kClosed, "listener was shut down");
    return fail_net("could not accept a connection", errno);
  }
}

Result<Fd> tcp_connect(const HostPort& address, Timeout timeout) {
  check_may_block("opened a network connection");
  if (connect_from_sandbox != nullptr) return connect_from_sandbox(address, timeout);
  HELIUM_ASSIGN(const SocketAddress socket_address, resolve(address));
  const std::string what = fmt::format("could not connect to {}", to_string(address));
  Fd fd(socket(socket_address.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (!fd) return fail_errno("could not create a socket", errno);
  if (connect(fd.get(), &socket_address.any, socket_address.size()) != 0) {
    if (errno != EINPROGRESS) return fail_net(what, errno);
    pollfd poll_fd{fd.get(), POLLOUT, 0};
    int ready;
    do {
      ready = poll(&poll_fd, 1, static_cast<int>(timeout.count()));
    } while (ready < 0 && errno == EINTR);
    if (ready == 0) return fail(ErrorCode::kTimeout, what + ": timed out");
    int error = 0;
    socklen_t size = sizeof(error);
    getsockopt(fd.get(), SOL_SOCKET, SO_ERROR, &error, &size);
    if (error != 0) return fail_net(what, error);
  }
  fcntl(fd.get(), F_SETFL, fcntl(fd.get(), F_GETFL) & ~O_NONBLOCK);
  set_nodelay(fd.get());
  return fd;
}

Status send_all(const Fd& socket, ByteView bytes) { return send_all(socket, {bytes}); }

Status send_all(const Fd& socket, std::initializer_list<ByteView> parts) {
  std::vector<iovec> vectors = to_iovecs(parts);
  size_t first = 0;
  while (first < vectors.size()) {
    msghdr message{};
    message.msg_iov = vectors.data() + first;
    message.msg_iovlen = vectors.size() - first;
    ssize_t sent = sendmsg(socket.get(), &message, MSG_NOSIGNAL);
    if (sent < 0) {
      if (errno == EINTR) continue;
      return fail_net("could not send data", errno);
    }
    while (first < vectors.size() && static_cast<size_t>(sent) >= vectors[first].iov_len) {
      sent -= static_cast<ssize_t>(vectors[first].iov_len);
      ++first;
    }
    if (first < vectors.size()) {
      vectors[first].iov_base = static_cast<std::byte*>(vectors[first].iov_base) + sent;
      vectors[first].iov_len -= static_cast<size_t>(sent);
    }
  }
  return {};
}

Result<size_t> send_nonblocking(const Fd& socket, std::initializer_list<ByteView> parts) {
  std::vector<iovec> vectors = to_iovecs(parts);
  msghdr message{};
  message.msg_iov = vectors.data();
  message.msg_iovlen = vectors.size();
  while (true) {
    const ssize_t sent = sendmsg(socket.get(), &message, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (sent >= 0) return static_cast<size_t>(sent);
    if (errno == EAGAIN || errno == EWOULDBLOCK) return size_t{0};
    if (errno != EINTR) return fail_net("could not send data", errno);
  }
}

Status recv_exact(const Fd& socket, MutableByteView bytes) {
  size_t bytes_read = 0;
  while (bytes_read < bytes.size()) {
    const ssize_t n = recv(socket.get(), bytes.data() + bytes_read, bytes.size() - bytes_read, 0);
    if (n < 0) {
      if (errno == EINTR) continue;
      return fail_net("could not receive data", errno);
    }
    if (n == 0) {
      return fail(ErrorCode::kClosed, bytes_read == 0 ? "" : "connection closed in the middle of a message");
    }
    bytes_read += static_cast<size_t>(n);
  }
  return {};
}

Result<size_t> recv_some(const Fd& socket, MutableByteView bytes, std::optional<Timeout> timeout) {
  while (true) {
    if (timeout) {
      pollfd poll_fd{socket.get(), POLLIN, 0};
      const int ready = poll(&poll_fd, 1, static_cast<int>(timeout->count()));
      if (ready < 0 && errno == EINTR) continue;
      if (ready == 0) return fail(ErrorCode::kTimeout, "timed out waiting for data");
    }
    const ssize_t n = recv(socket.get(), bytes.data(), bytes.size(), 0);
    if (n > 0) return static_cast<size_t>(n);
    if (n == 0) return fail(ErrorCode::kClosed, "");
    if (errno != EINTR) return fail_net("could not receive data", errno);
  }
}

Result<size_t> recv_nonblocking(const Fd& socket, MutableByteView bytes) {
  const ssize_t n = recv(socket.get(), bytes.data(), bytes.size(), MSG_DONTWAIT);
  if (n > 0) return static_cast<size_t>(n);
  if (n == 0) return fail(ErrorCode::kClosed, "");
  if (errno == EAGAIN || errno == EINTR) return size_t{0};
  return fail_net("could not receive data", errno);
}

bool is_readable(const Fd& socket) {
  pollfd poll_fd{socket.get(), POLLIN, 0};
  return poll(&poll_fd, 1, 0) > 0;
}

void set_recv_timeout(const Fd& socket, Timeout timeout) {
  const timeval value = to_timeval(timeout);
  setsockopt(socket.get(), SOL_SOCKET, SO_RCVTIMEO, &value, sizeof(value));
}

void set_send_timeout(const Fd& socket, Timeout timeout) {
  const timeval value = to_timeval(timeout);
  setsockopt(socket.get(), SOL_SOCKET, SO_SNDTIMEO, &value, sizeof(value));
}

void enable_keepalive(const Fd& socket, Timeout timeout) {
  const int on = 1;
  const int idle_seconds = 5;
  const int interval_seconds = 2;
  const int probes = 3;
  const auto unacknowledged_ms = static_cast<unsigned>(timeout.count());  // It overrides `probes`.
  ::setsockopt(socket.get(), SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
  ::setsockopt(socket.get(), IPPROTO_TCP, TCP_KEEPIDLE, &idle_seconds, sizeof(idle_seconds));
  ::setsockopt(socket.get(), IPPROTO_TCP, TCP_KEEPINTVL, &interval_seconds, sizeof(interval_seconds));
  ::setsockopt(socket.get(), IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof(probes));
  ::setsockopt(socket.get(), IPPROTO_TCP, TCP_USER_TIMEOUT, &unacknowledged_ms, sizeof(unacknowledged_ms));
}

void shutdown_socket(const Fd& socket) { shutdown(socket.get(), SHUT_RDWR); }

}  // namespace helium
