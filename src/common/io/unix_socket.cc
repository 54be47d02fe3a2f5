#include "common/io/unix_socket.h"
#include "common/base/threads/blocking_check.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <cerrno>

namespace helium {
namespace {

// Creates a socket and calls `attach`, which is bind or connect, with `path`.
Result<Fd> socket_at(const std::string& path, std::string_view name, int (*attach)(int, const sockaddr*, socklen_t)) {
  const std::string what = fmt::format("socket '{}'", name);
  sockaddr_un address{.sun_family = AF_UNIX};
  if (path.copy(address.sun_path, sizeof(address.sun_path) - 1) < path.size()) return fail_errno(what, ENAMETOOLONG);
  Fd socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (socket && attach(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof(address)) == 0) return socket;
  if (errno == ENOENT || errno == ECONNREFUSED || errno == EAGAIN)
    return fail(ErrorCode::kUnavailable, what + ": no process accepts connections");
  return fail_errno(what, errno);
}

}  // namespace

Result<Fd> listen_in(const Fd& dir, std::string_view name) {
  ::unlinkat(dir.get(), std::string(name).c_str(), 0);
  HELIUM_ASSIGN(Fd socket, socket_at(fmt::format("/proc/self/fd/{}/{}", dir.get(), name), name, ::bind));
  if (::listen(socket.get(), SOMAXCONN) != 0)
    return fail_errno(fmt::format("could not listen on socket '{}'", name), errno);
  return socket;
}

// Connects to the socket `name` in `dir` without following a symbolic link. connect() would follow one, so the function
// opens the name with O_NOFOLLOW and connects through that descriptor, which fails if the name is a link.
Result<Fd> connect_in(const Fd& dir, std::string_view name) {
  check_may_block("connected to a Unix socket");
  const Fd entry(::openat(dir.get(), std::string(name).c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
  if (entry) return socket_at(fmt::format("/proc/self/fd/{}", entry.get()), name, ::connect);
  if (errno == ENOENT)
    return fail(ErrorCode::kUnavailable, fmt::format("socket '{}': no process accepts connections", name));
  return fail_errno(fmt::format("socket '{}'", name), errno);
}

Result<Fd> connect_blocking_in(const Fd& dir, std::string_view name) {
  HELIUM_ASSIGN(Fd socket, connect_in(dir, name));
  if (::fcntl(socket.get(), F_SETFL, 0) != 0) return fail_errno(fmt::format("socket '{}'", name), errno);
  return socket;
}

Fd accept_nonblocking(const Fd& listener) {
  return Fd(::accept4(listener.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
}

}  // namespace helium
