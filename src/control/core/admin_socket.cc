#include "control/core/admin_socket.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <cerrno>
#include <future>

#include "common/http/socket_client.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"

namespace helium::control {
namespace {

constexpr const char* kAdminSocket = "admin.sock";
constexpr Timeout kAdminStatusTimeout = std::chrono::seconds(5);
constexpr Timeout kAdminRequestTimeout = std::chrono::hours(24);

Result<Fd> connect_to_admin_socket(const state::Cluster& cluster) {
  const Result<Fd> dir = open_file(cluster.dir() / "run", O_PATH);
  Result<Fd> socket = dir ? connect_in(*dir, kAdminSocket) : fail(dir.error());
  if (!socket) return fail(ErrorCode::kUnavailable, "helium_control is not running", "Start it with 'helium start'.");
  return socket;
}

}  // namespace

Result<Fd> listen_for_commands(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const Fd dir, open_file(cluster.dir() / "run", O_PATH));
  HELIUM_ASSIGN(Fd listener, listen_in(dir, kAdminSocket));
  if (::fchmodat(dir.get(), kAdminSocket, 0600, 0) != 0)
    return fail_errno("set the permissions of the admin socket", errno);
  return listener;
}

bool control_daemon_responds(const state::Cluster& cluster) {
  const Result<Fd> socket = connect_to_admin_socket(cluster);
  return socket && http::request_on(*socket, "GET", "/status", "", kAdminStatusTimeout);
}

Result<http::Response> call_control_daemon(const state::Cluster& cluster, std::string_view method,
                                           const std::string& target, const std::string& body) {
  HELIUM_ASSIGN(const Fd socket, connect_to_admin_socket(cluster));
  std::future<Result<http::Response>> response =
      std::async([&] { return http::request_on(socket, method, target, body, kAdminRequestTimeout); });
  while (response.wait_for(kAdminStatusTimeout) == std::future_status::timeout) {
    if (!control_daemon_responds(cluster)) ::shutdown(socket.get(), SHUT_RDWR);  // This ends the request.
  }
  return response.get();
}

}  // namespace helium::control
