#include "control/core/admin_socket.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <cerrno>
#include <future>
#include <thread>

#include "common/http/socket_client.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/base/output.h"
#include "node/daemons/front.h"

namespace helium::control {
namespace {

constexpr const char* kAdminSocket = "admin.sock";
constexpr Timeout kAdminStatusTimeout = std::chrono::seconds(5);
constexpr Timeout kAdminRequestTimeout = std::chrono::hours(24);

Result<Fd> connect_to_admin_socket(const state::Cluster& cluster) {
  const Result<Fd> dir = open_file(cluster.dir() / "run", O_PATH);
  Result<Fd> socket = dir ? connect_in(*dir, kAdminSocket) : fail(dir.error());
  if (!socket) return fail(ErrorCode::kUnavailable, kNoDaemonMessage, "Start it with 'helium start'.");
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

Status wait_for_control_daemon(const state::Cluster& cluster) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(15);
  for (; !control_daemon_responds(cluster); std::this_thread::sleep_for(Timeout(100))) {
    if (std::chrono::steady_clock::now() > deadline)
      return fail(ErrorCode::kUnavailable, "helium_control does not respond on this node",
                  "Run 'helium start', or use another control node.");
  }
  return {};
}

LogToControlLog::LogToControlLog(const state::Cluster& cluster) {
  if (output_to_log) return;
  output_to_log = true;
  terminal_ = Fd(::fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0));
  const std::vector<node::Daemon> daemons = node::front_daemons(cluster);
  const Result<Fd> log = open_file(std::ranges::find(daemons, "control", &node::Daemon::name)->files.log_file,
                                   O_CREAT | O_WRONLY | O_APPEND);
  if (log) ::dup2(log->get(), STDERR_FILENO);
}

LogToControlLog::~LogToControlLog() {
  if (!terminal_) return;
  output_to_log = false;
  ::dup2(terminal_.get(), STDERR_FILENO);
}

}  // namespace helium::control
