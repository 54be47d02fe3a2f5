#include "node/daemons/daemon_watch.h"

#include <csignal>
#include "common/auth/identity.h"
#include "common/base/log.h"
#include "common/http/client.h"
#include "common/http/socket_address.h"
#include "node/daemons/etcd_daemon.h"
#include "node/daemons/node_messages.h"
#include <thread>
#include <ctime>

namespace helium::node {

// Returns true if the process works, but the machine has too little processor time for its queue of requests.
bool DaemonWatch::is_overloaded(pid_t pid) {
  clockid_t clock{};
  timespec used{};
  double load = 0;
  if (::clock_getcpuclockid(pid, &clock) != 0 || ::clock_gettime(clock, &used) != 0 || ::getloadavg(&load, 1) != 1)
    return false;
  const Timeout now(used.tv_sec * 1000 + used.tv_nsec / 1'000'000);
  return now - std::exchange(processor_time_, now) > Timeout(20) && load > 2.0 * std::thread::hardware_concurrency();
}

Result<http::Response> request_health(const Daemon& daemon, Timeout timeout) {
  // etcd's /health would also fail for a healthy member without a majority.
  return daemon.id == kEtcdId
             ? http::request(auth::ClientToken(), http::socket_address(daemon.files.dir / state::etcd::kClientSocket),
                             "GET", "/version", "", timeout)
             : http::request(auth::ClientToken(), daemon.status, "GET",
                             daemon.id == "proxy" ? "/v1/ready" : "/v1/status", "", timeout);
}

Status DaemonWatch::check() {
  const Result<http::Response> response = request_health(daemon_, kDaemonCheckTimeout);

  const auto now = process::HangWatch::Clock::now();
  const std::optional<pid_t> pid = response ? std::nullopt : process::running_pid(daemon_.files.pid_file);
  const bool is_same_process = std::exchange(pid_, pid) == pid && pid;
  const auto state = is_same_process ? process::read_process_state(*pid) : process::ProcessState::kSleeping;
  // A daemon that is starting or stopping refuses connections, and may take long.
  const bool is_silent =
      is_same_process && (response.error().code == ErrorCode::kTimeout || state == process::ProcessState::kStopped);
  const Timeout limit = process::hang_timeout();
  if (!is_silent || (state != process::ProcessState::kStopped && is_overloaded(*pid)) || limit == Timeout(0) ||
      was_stopped_by_command(daemon_)) {
    hang_.on_progress(now);
  } else if (hang_.on_no_progress(now, state) >= limit) {
    // An etcd member serves nothing until it has first found a majority.
    if (daemon_.id == kEtcdId && responding_pid_ != pid && state != process::ProcessState::kStopped)
      return fail(ErrorCode::kTimeout, kDaemonIsSilent);
    log::warn("killing a daemon that does not respond", {{"daemon", daemon_.id}, {"pid", *pid}});
    process::signal_daemon(daemon_.files.pid_file, SIGKILL);
  }
  if (response && daemon_.id == kEtcdId) responding_pid_ = process::running_pid(daemon_.files.pid_file);
  if (!response) return fail(ErrorCode::kTimeout, pid ? kDaemonIsSilent : kDaemonIsNotRunning);
  HELIUM_TRY(http::expect_ok(response));
  return {};
}

}  // namespace helium::node
