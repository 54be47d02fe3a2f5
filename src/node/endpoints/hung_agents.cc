#include "node/endpoints/hung_agents.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cstdlib>
#include <thread>

#include "common/base/log.h"
#include "common/base/output.h"
#include "common/base/text/json.h"
#include "common/io/durable_file.h"
#include "common/wire/agent_heartbeat.h"
#include "common/wire/unclean_stop.h"
#include "node/endpoints/agents.h"

namespace helium::node {
namespace {

constexpr Timeout kKilledAgentTimeout = std::chrono::seconds(10);

constexpr Timeout kStopPollInterval = std::chrono::milliseconds(500);

std::optional<HeartbeatWatch::Heartbeat> read_heartbeat(const process::DaemonFiles& files) {
  const std::optional<pid_t> pid = process::running_pid(files.pid_file);
  struct stat file{};
  if (!pid || ::lstat((files.dir / wire::kHeartbeatFile).c_str(), &file) != 0) return std::nullopt;
  return HeartbeatWatch::Heartbeat{*pid, int64_t{file.st_mtim.tv_sec} * 1'000'000'000 + file.st_mtim.tv_nsec};
}

// Records that the endpoint did not stop cleanly. The file is always newly created, because the directory belongs to
// PostgreSQL's user, who could have put a symlink under its name.
void write_unclean_stop_file(const process::DaemonFiles& files) {
  constexpr std::string_view kReason = "its agent did not respond and was killed";
  const std::filesystem::path path = files.dir / wire::kUncleanStopFile;
  ::unlink(path.c_str());
  if (const Result<Fd> file = open_file(path, O_CREAT | O_EXCL | O_WRONLY, 0600))
    (void)pwrite_all(*file, as_bytes(kReason), 0);
}

// Kills the agent and returns true if it has exited. PostgreSQL's processes die with their agent.
bool kill_hung_agent(const state::Endpoint& endpoint, const process::DaemonFiles& files) {
  if (endpoint.is_primary()) write_unclean_stop_file(files);
  process::signal_daemon(files.pid_file, SIGKILL);
  return process::wait_until_stopped(files.pid_file, kKilledAgentTimeout);
}

namespace fs = std::filesystem;
using nlohmann::json;

}  // namespace

Timeout HeartbeatWatch::observe(Clock::time_point now, const std::optional<Heartbeat>& heartbeat) {
  if (std::exchange(last_, heartbeat) == heartbeat && heartbeat)
    return hang_.on_no_progress(now, process::read_process_state(heartbeat->pid));
  hang_.on_progress(now);
  return {};
}

bool wait_for_stop_or_kill(const state::ClusterDir& cluster, const state::Endpoint& endpoint, Timeout timeout) {
  using Clock = HeartbeatWatch::Clock;
  const process::DaemonFiles files = cluster.endpoint_files(endpoint.name);
  // Kill a hung agent sooner than its node would, so that the leader does not restart an endpoint that is
  // being stopped.
  const Timeout limit = process::hang_timeout() * 4 / 5;
  const std::optional<pid_t> pid = process::running_pid(files.pid_file);
  const Clock::time_point start_time = Clock::now();
  std::optional<HeartbeatWatch::Heartbeat> first_heartbeat = read_heartbeat(files);
  HeartbeatWatch watch;
  for (bool has_printed = false; !process::wait_until_stopped(files.pid_file, kStopPollInterval);) {
    if (process::running_pid(files.pid_file) != pid)
      return true;  // The agent has exited, and a client may already have woken the endpoint again.
    const Clock::time_point now = Clock::now();
    const std::optional<HeartbeatWatch::Heartbeat> heartbeat =
        limit > Timeout(0) ? read_heartbeat(files) : std::nullopt;
    const bool is_overdue = watch.observe(now, heartbeat) >= limit && heartbeat;
    if (heartbeat && process::read_process_state(heartbeat->pid) == process::ProcessState::kWaitsForDisk) {
      // The agent is only waiting for the disk, so do not kill it, and let this function return false after `timeout`.
      first_heartbeat.reset();
    } else if (is_overdue) {
      print_progress(
          "warning: endpoint {} does not respond and is killed; no commit is lost, but unlogged tables will be empty",
          endpoint.name);
      return kill_hung_agent(endpoint, files);
    }
    if (now - start_time >= timeout && (!heartbeat || heartbeat != first_heartbeat)) return false;
    if (now - start_time >= std::chrono::seconds(1) && !std::exchange(has_printed, true))
      print_progress("Waiting for endpoint {} (pid: {}) to stop ...", endpoint.name, pid.value_or(0));
  }
  return true;
}

bool kill_if_hung(const state::ClusterDir& cluster, const state::Endpoint& endpoint, HeartbeatWatch& watch,
                  Timeout limit) {
  const process::DaemonFiles files = cluster.endpoint_files(endpoint.name);
  const std::optional<HeartbeatWatch::Heartbeat> heartbeat = read_heartbeat(files);
  if (limit == Timeout(0) || watch.observe(HeartbeatWatch::Clock::now(), heartbeat) < limit) return false;
  watch = {};

  log::warn("killing an agent that does not respond", {{"endpoint", endpoint.name}, {"pid", heartbeat->pid}});
  return kill_hung_agent(endpoint, files);
}

bool wait_for_agent_exit(const state::ClusterDir& cluster, const state::Endpoint& endpoint, Timeout remaining,
                         Timeout stall_timeout) {
  const fs::path pid_file = cluster.endpoint_files(endpoint.name).pid_file;
  if (wait_for_stop_or_kill(cluster, endpoint, std::max(remaining, Timeout(0)))) return true;
  while (stall_timeout > Timeout(0)) {
    json status = try_parse_json(fetch_local_status(cluster, endpoint).value_or(""));
    // An agent closes its API a few seconds before it exits.
    if (!status.is_object()) return process::wait_until_stopped(pid_file, std::chrono::seconds(5));
    if (!status["stop_stalled_seconds"].is_number()) break;
    if (std::chrono::duration<double>(status["stop_stalled_seconds"].get<double>()) >= stall_timeout) break;
    if (process::wait_until_stopped(pid_file, std::chrono::seconds(1))) return true;
  }
  return false;
}

}  // namespace helium::node
