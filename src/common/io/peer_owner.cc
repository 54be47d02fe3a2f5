#include "common/io/peer_owner.h"

#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
// These headers must be included after those of the C library.
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>

#include <algorithm>
#include <array>
#include <bit>
#include <fstream>
#include <sstream>

#include "common/base/threads/backoff.h"

namespace helium {
namespace {

struct TcpSocketInfo {
  unsigned state = 0;
  uid_t owner = 0;
  uint64_t inode = 0;  // 0 means that no process holds the socket, and `owner` is then meaningless.
  bool is_accepted() const { return state == TCP_ESTABLISHED && inode != 0; }
};

// One end of a connection, in network byte order. An IPv4 address is in the first word.
struct TcpEnd {
  uint8_t family = 0;
  uint16_t port = 0;
  std::array<uint32_t, 4> address{};
};

// `get_name` is getsockname() or getpeername().
std::optional<TcpEnd> end_of(int socket, int (*get_name)(int, sockaddr*, socklen_t*)) {
  sockaddr_storage name{};
  socklen_t size = sizeof name;
  if (get_name(socket, reinterpret_cast<sockaddr*>(&name), &size) != 0) return std::nullopt;
  if (name.ss_family == AF_INET) {
    const auto v4 = load<sockaddr_in>(reinterpret_cast<const std::byte*>(&name));
    return TcpEnd{AF_INET, v4.sin_port, {v4.sin_addr.s_addr}};
  }
  if (name.ss_family != AF_INET6) return std::nullopt;
  const auto v6 = load<sockaddr_in6>(reinterpret_cast<const std::byte*>(&name));
  return TcpEnd{AF_INET6, v6.sin6_port, std::bit_cast<std::array<uint32_t, 4>>(v6.sin6_addr)};
}

std::optional<TcpSocketInfo> query_sock_diag(const TcpEnd& local, const TcpEnd& remote) {
  const Fd netlink(::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
  struct {
    nlmsghdr head;
    inet_diag_req_v2 body;
  } request{{sizeof request, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0}, {local.family, IPPROTO_TCP, 0, 0, ~0u, {}}};
  request.body.id = {local.port, remote.port, {}, {}, 0, {~0u, ~0u}};
  std::ranges::copy(local.address, request.body.id.idiag_src);
  std::ranges::copy(remote.address, request.body.id.idiag_dst);
  struct {
    nlmsghdr head;
    inet_diag_msg body;
  } response{};
  if (!netlink || ::send(netlink.get(), &request, sizeof request, 0) < 0) return std::nullopt;
  if (::recv(netlink.get(), &response, sizeof response, MSG_DONTWAIT) != sizeof response) return std::nullopt;
  if (response.head.nlmsg_type != SOCK_DIAG_BY_FAMILY) return std::nullopt;
  return TcpSocketInfo{response.body.idiag_state, response.body.idiag_uid, response.body.idiag_inode};
}

std::optional<TcpSocketInfo> read_proc_table(const TcpEnd& local, const TcpEnd& remote) {
  for (const auto& [table, mapped] :
       {std::pair("/proc/net/tcp", ""), std::pair("/proc/net/tcp6", "0000000000000000FFFF0000")}) {
    const auto text_of = [prefix = mapped](const TcpEnd& end) {
      return end.family == AF_INET ? fmt::format("{}{:08X}:{:04X}", prefix, end.address[0], ntohs(end.port))
                                   : fmt::format("{:08X}:{:04X}", fmt::join(end.address, ""), ntohs(end.port));
    };
    const std::string addresses = fmt::format(": {} {} ", text_of(local), text_of(remote));
    std::ifstream file(table);
    for (std::string line; std::getline(file, line);) {
      const size_t at = line.find(addresses);
      if (at == line.npos) continue;
      std::istringstream fields(line.substr(at + addresses.size()));
      TcpSocketInfo info;
      std::string skipped;
      if (fields >> std::hex >> info.state >> std::dec >> skipped >> skipped >> skipped >> info.owner >> skipped >>
          info.inode)
        return info;
    }
  }
  return std::nullopt;
}

}  // namespace

Result<uid_t> peer_owner(int socket, Timeout timeout, SocketTable table) {
  constexpr Backoff<long> kBackoffNs{30'000, 20'000'000, 150};
  const auto closed_error = [] {
    return fail(ErrorCode::kUnavailable, "the server closed the connection immediately");
  };
  const std::optional<TcpEnd> local = end_of(socket, ::getsockname), remote = end_of(socket, ::getpeername);
  if (!local) return fail(ErrorCode::kUnavailable, "the connection does not use TCP");
  if (!remote) return closed_error();
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  for (timespec delay{0, kBackoffNs.first};; delay.tv_nsec = kBackoffNs.next(delay.tv_nsec)) {
    std::optional<TcpSocketInfo> peer = table == SocketTable::kAny ? query_sock_diag(*remote, *local) : std::nullopt;
    if (!peer) peer = read_proc_table(*remote, *local);
    if (peer && peer->is_accepted()) return peer->owner;
    if (std::chrono::steady_clock::now() >= deadline)
      return fail(ErrorCode::kTimeout, peer ? "timed out waiting for the server to accept the connection"
                                            : "no process on this machine accepted the connection");
    pollfd hangup{socket, POLLRDHUP, 0};
    if (::ppoll(&hangup, 1, &delay, nullptr) > 0) return closed_error();
  }
}

}  // namespace helium
