#include "common/auth/transport.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/socket.h>

#include <array>

#include "common/base/threads/thread.h"
#include "common/io/daemon_user.h"
#include "common/io/peer_owner.h"
#include "common/io/sandbox_port.h"

namespace helium::auth {
namespace {

Status check_local_server(const Fd& socket, const ClientToken& client_token, Timeout timeout) {
  // In a sandbox, the supervisor has checked the server.
  if (!client_token.server_uid || connect_from_sandbox != nullptr) return {};
  HELIUM_ASSIGN(const uid_t owner, peer_owner(socket.get(), timeout));
  if (owner == *client_token.server_uid || owner == 0) return {};
  // In a cluster that belongs to root, the storage daemons have a user of their own.
  if (*client_token.server_uid == 0 && client_token.allows_storage_user && is_storage_user(owner)) return {};
  return fail(ErrorCode::kUnavailable,
              fmt::format("the port belongs to a process of another user (uid {}), so no token was sent", owner));
}

Status check_remote_server(Channel& channel, const HostPort& address, Timeout timeout) {
  if (const Status started = channel.start_tls(own_node_tls(), Channel::Side::kClient, timeout); !started) {
    // Nothing has been sent yet, so even a timeout means only that the server is unavailable.
    const std::string& reason = started.error().message;
    return fail(ErrorCode::kUnavailable,
                "the TLS handshake failed: " + (reason.empty() ? "the server closed the connection" : reason));
  }
  const std::optional<NodeId> node = channel.peer().key ? node_at(address.host, *channel.peer().key) : std::nullopt;
  if (!node) {
    return fail(ErrorCode::kUnavailable,
                fmt::format("the server's key does not belong to the node at '{}', so no token was sent", address.host),
                "Run 'helium node list' to see the nodes of this cluster.");
  }
  channel.keep(std::make_shared<TokenWatch>(*node, [socket = channel.fd().get()] { ::shutdown(socket, SHUT_RDWR); }));
  return {};
}

// Responds to an SSLRequest, if the connection begins with one. Source: PostgreSQL 18 manual, "SSL Session Encryption".
Status respond_to_ssl_request(const Fd& socket, Timeout timeout) {
  constexpr std::string_view kSslRequest{"\0\0\0\x08\x04\xd2\x16\x2f", 8};
  pollfd readable{socket.get(), POLLIN, 0};
  if (::poll(&readable, 1, static_cast<int>(timeout.count())) == 0)
    return fail(ErrorCode::kTimeout, "timed out waiting for the TLS handshake");
  std::array<std::byte, kSslRequest.size()> start;
  if (::recv(socket.get(), start.data(), start.size(), MSG_PEEK | MSG_DONTWAIT) != std::ssize(start) ||
      as_text(start) != kSslRequest)
    return {};
  HELIUM_TRY(recv_exact(socket, start));
  return send_all(socket, as_bytes("S"));
}

}  // namespace

bool requires_tls(const Fd& socket) { return !is_within_machine(socket.get()) && has_nodes(); }

Status check_server(Channel& channel, const HostPort& address, const ClientToken& client_token, Timeout timeout) {
  return requires_tls(channel.fd()) ? check_remote_server(channel, address, timeout)
                                    : check_local_server(channel.fd(), client_token, timeout);
}

Result<Channel> connect_to_daemon(const HostPort& address, const ClientToken& client_token, Timeout timeout) {
  // The TCP handshake gets this short timeout, because the server's kernel completes it even if the daemon is busy.
  // Waiting for the daemon to accept the connection, in check_server(), may take the caller's full `timeout`.
  constexpr Timeout kHandshakeTimeout{5000};
  HELIUM_ASSIGN(Fd socket, tcp_connect(address, std::min(timeout, kHandshakeTimeout)));
  Channel channel(std::move(socket));
  Status checked = check_server(channel, address, client_token, timeout);
  if (!checked) return fail(std::move(checked).error().context("could not connect to " + helium::to_string(address)));
  return channel;
}

Status accept_client(Channel& channel, Timeout timeout) {
  if (!requires_tls(channel.fd())) return {};
  HELIUM_TRY(respond_to_ssl_request(channel.fd(), timeout));
  return channel.start_tls(own_node_tls(), Channel::Side::kServer, timeout);
}

Result<Fd> plain_socket_for(Channel channel) {
  if (!channel.is_encrypted()) return channel.release_socket();
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) return fail_errno("create a socket pair", errno);
  Fd result(ends[0]);
  HELIUM_ASSIGN(std::thread thread,
                start_thread([encrypted = std::move(channel), plain = Channel(Fd(ends[1]))]() mutable {
                  forward_bytes(encrypted, plain);
                }));
  thread.detach();
  return result;
}

}  // namespace helium::auth
