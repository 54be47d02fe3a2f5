// TCP helpers for blocking sockets. Helium's services have few connections, so one thread per connection is sufficient.
// Every wait either has a timeout or can be interrupted by calling shutdown_socket() from another thread.
//
// Functions fail with kUnavailable if the peer is unreachable or refuses the connection, kTimeout on a timeout, kClosed
// if the peer closed the connection, and kIo otherwise. One thread may read from a socket while another one writes to
// it.

#pragma once

#include <chrono>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/bytes.h"
#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium {

struct HostPort {
  std::string host;
  uint16_t port = 0;
  friend auto operator<=>(const HostPort&, const HostPort&) = default;
};
std::string to_string(const HostPort& address);
inline std::string format_as(const HostPort& address) { return to_string(address); }
// Parses an address such as "127.0.0.1:5454" or "[fd00::7]:5454". `host` has no brackets. Returns kInvalid if it is
// malformed.
Result<HostPort> parse_host_port(std::string_view text);

using Timeout = std::chrono::milliseconds;

// A host name that has both kinds of address resolves to the IPv4 one.
//
// Listens on `address` with SO_REUSEADDR. Port 0 selects a free port, which local_port() returns. If the address is in
// use, the error message states that.
Result<Fd> tcp_listen(const HostPort& address);
uint16_t local_port(const Fd& socket);
// Returns true for a Unix socket, and for a TCP connection whose ends have the same IP address.
bool is_within_machine(int socket);
// Waits for a connection and sets TCP_NODELAY on it. Returns kClosed after shutdown_socket() on the listener.
Result<Fd> tcp_accept(const Fd& listener);
// Connects within `timeout` and sets TCP_NODELAY.
Result<Fd> tcp_connect(const HostPort& address, Timeout timeout);

// Sends all bytes or returns an error.
Status send_all(const Fd& socket, ByteView bytes);
Status send_all(const Fd& socket, std::initializer_list<ByteView> parts);
// Sends as many bytes as possible without blocking, and returns their number, which may be zero.
Result<size_t> send_nonblocking(const Fd& socket, std::initializer_list<ByteView> parts);
// Receives exactly bytes.size() bytes. If the peer closed the connection before the first byte, the error is kClosed
// with an empty message.
Status recv_exact(const Fd& socket, MutableByteView bytes);
// Receives the available bytes, at least one, and returns their number. Waits for at most `timeout`, or indefinitely if
// it is nullopt.
Result<size_t> recv_some(const Fd& socket, MutableByteView bytes, std::optional<Timeout> timeout = {});
// Receives the available bytes without waiting, and returns their number, which may be zero.
Result<size_t> recv_nonblocking(const Fd& socket, MutableByteView bytes);
// Returns true if a receive would not block.
bool is_readable(const Fd& socket);
// Sets a timeout for all later receives, which fail with kTimeout when it expires.
void set_recv_timeout(const Fd& socket, Timeout timeout);
void set_send_timeout(const Fd& socket, Timeout timeout);
// Enables TCP keepalive, so that the connection fails after about `timeout` if the peer disappears without closing
// it. It also fails if the peer's receive buffer stays full for that long.
void enable_keepalive(const Fd& socket, Timeout timeout = std::chrono::seconds(10));
// Makes all calls that are blocked on the socket return. Any thread may call it. The descriptor stays open.
void shutdown_socket(const Fd& socket);

}  // namespace helium
