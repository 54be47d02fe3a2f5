#include "cli/offline/local_server.h"

#include <fcntl.h>
#include <sys/socket.h>

#include <csignal>
#include <future>
#include <thread>

#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "common/http/socket_client.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/process/ports.h"
#include "common/state/notice.h"
#include "common/state/work_lock.h"
#include "control/admin/protocol.h"
#include "control/features/backup/restore_record.h"
#include "node/daemons/front.h"

namespace helium::cli {
namespace {

constexpr Timeout kAdminStatusTimeout = std::chrono::seconds(5);
constexpr Timeout kControlStartTimeout = std::chrono::seconds(60), kControlHangTimeout = std::chrono::seconds(9),
                  kSupervisorTimeout = std::chrono::seconds(3);
constexpr Timeout kAdminRequestTimeout = std::chrono::hours(24);

Result<Fd> connect_to_admin_socket(const state::Cluster& cluster) {
  const Result<Fd> dir = open_file(cluster.dir() / "run", O_PATH);
  Result<Fd> socket = dir ? connect_blocking_in(*dir, admin::kSocketName) : fail(dir.error());
  if (!socket) return fail(ErrorCode::kUnavailable, "helium_control is not running", "Start it with 'helium start'.");
  return socket;
}

// Kills the process with this pid if it is still the daemon, and its status port hangs too. A slow start does not cause
// that.
void kill_control_if_hung(const node::Daemon& control, pid_t pid) {
  const Result<http::Response> response = http::request(control.status, "GET", "/v1/status", "", kAdminStatusTimeout);
  if (response || response.error().code != ErrorCode::kTimeout || node::find_daemon(control) != pid) return;
  print_progress("The control plane does not respond, so it is killed and started again ...");
  process::signal_daemon(control.files.pid_file, SIGKILL);
}

Status ensure_control_responds(const state::Cluster& located) {
  const Result<std::string> committed = read_text_file(located.dir() / state::kNodeConfigFile);
  const bool is_unedited = committed && read_text_file(located.dir() / "config.json") == *committed;
  auto begin = std::chrono::steady_clock::now();
  const state::WaitNotice notice("the control plane");
  // In a stopped cluster, upload_state_without_daemon() needs the cluster to have been opened.
  if (is_unedited && process::running_pid(located.dir() / "node.pid") && control_daemon_responds(located)) return {};
  // Opening the cluster also reports an invalid edit of config.json, which the daemon ignores.
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  const node::Daemon control = node::front_daemons(cluster).front();
  std::optional<pid_t> suspect = node::find_daemon(control);
  while (!control_daemon_responds(cluster)) {
    const auto waited = std::chrono::steady_clock::now() - begin;
    if (suspect && waited > kControlHangTimeout) {
      kill_control_if_hung(control, *std::exchange(suspect, std::nullopt));
      begin = std::chrono::steady_clock::now();
      continue;
    }
    if (waited > kControlStartTimeout)
      return fail(ErrorCode::kUnavailable, "helium_control does not respond",
                  "Nothing was changed. End it with 'helium control stop -m immediate', and repeat the command.");
    // A start by helium_node is better, because the daemon then has the service's environment, and not this command's.
    const bool is_supervised = waited < kSupervisorTimeout && node::find_daemon(node::node_agent_daemon(cluster));
    if (is_supervised) node::allow_restart(control);
    if (is_supervised || node::find_daemon(control)) {
      std::this_thread::sleep_for(Timeout(20));
      continue;
    }
    print_progress("Starting the control plane, which runs until 'helium stop' ...");
    HELIUM_TRY(start_control_for_command(cluster));
  }
  return {};
}

}  // namespace

bool control_daemon_responds(const state::Cluster& cluster) {
  const Result<Fd> socket = connect_to_admin_socket(cluster);
  return socket && http::request_on(*socket, "GET", "/status", "", kAdminStatusTimeout);
}

Status start_control_for_command(state::Cluster& cluster) {
  HELIUM_TRY(backup::check_restore_is_finished(cluster));
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  HELIUM_TRY(cluster.load());
  const OutputScope only_progress([](std::FILE* stream, std::string_view text) {
    if (stream == stderr) print_with(nullptr, stream, text);
  });
  HELIUM_TRY(move_taken_front_ports(cluster));
  return node::start_daemons({node::front_daemons(cluster).front()});
}

Result<http::Response> call_control_daemon(std::string_view method, const std::string& target, const std::string& body,
                                           IfStopped if_stopped) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::locate());
  if (if_stopped == IfStopped::kStart) HELIUM_TRY(ensure_control_responds(cluster));
  HELIUM_ASSIGN(const Fd socket, connect_to_admin_socket(cluster));
  std::future<Result<http::Response>> pending =
      std::async([&] { return http::request_on(socket, method, target, body, kAdminRequestTimeout); });
  while (pending.wait_for(kAdminStatusTimeout) == std::future_status::timeout) {
    if (!control_daemon_responds(cluster)) ::shutdown(socket.get(), SHUT_RDWR);  // This ends the request.
  }
  if (Result<http::Response> response = pending.get()) return response;
  return fail(ErrorCode::kTimeout, "helium_control stopped responding during the request",
              "The request may have taken effect. Check that before you repeat it.");
}

Status move_taken_front_ports(state::Cluster& cluster) {
  state::ClusterConfig& config = cluster.config;
  for (const node::Daemon& daemon : node::front_daemons(cluster)) {
    state::FrontPorts& stored = daemon.name == "control" ? config.control.listen : config.proxy.listen;
    state::FrontPorts front = stored;
    const auto is_taken = [&](uint16_t port) {
      return state::port_owner(config, port) || !process::is_port_free({config.host, port});
    };
    if (front.are_chosen || node::find_daemon(daemon)) continue;
    const uint16_t before = front.port;
    for (int tries = 0; tries < 200 && (is_taken(front.port) || is_taken(front.http_port)); ++tries) {
      front.port += 2;
      front.http_port += 2;
    }
    if (front.port == before) continue;
    print_line("the ports of {} are taken; using port {} instead of {}", daemon.name, front.port, before);
    HELIUM_TRY(cluster.update([&](state::ClusterConfig&) -> Status {
      stored = front;
      return {};
    }));
  }
  return {};
}

std::string local_default_project() {
  const Result<state::Cluster> cluster = state::Cluster::open();
  return cluster && cluster->config.default_tenant ? to_string(*cluster->config.default_tenant) : "";
}

Status start_unless_running() {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  const auto is_running = [](const node::Daemon& each) { return node::find_daemon(each).has_value(); };
  return std::ranges::all_of(node::front_daemons(cluster), is_running) ? Status() : start_cluster(true);
}

}  // namespace helium::cli
