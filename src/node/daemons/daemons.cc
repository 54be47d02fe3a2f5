#include "node/daemons/daemons.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>

#include <algorithm>
#include <thread>

#include "common/base/output.h"
#include "common/base/threads/backoff.h"
#include "common/http/client.h"
#include "common/http/socket_address.h"
#include "common/io/durable_file.h"
#include "common/io/unix_socket.h"
#include "common/io/untrusted_file.h"
#include "common/process/ports.h"
#include "common/state/names.h"
#include "common/state/notice.h"
#include "common/state/postgres_builds.h"
#include "node/daemons/disk_reserve.h"
#include "node/daemons/node_marker.h"

namespace helium::node {
namespace {

namespace fs = std::filesystem;

constexpr Timeout kStartTimeout = std::chrono::seconds(60);
constexpr Timeout kStopTimeout = std::chrono::seconds(60);
constexpr Timeout kKillTimeout = std::chrono::seconds(10);
constexpr size_t kLogLines = 10;

uintmax_t size_or_zero(const fs::path& file) {
  std::error_code error;
  const uintmax_t size = fs::file_size(file, error);
  return error ? 0 : size;
}

struct LaunchedProcess {
  pid_t pid = 0;
  uintmax_t log_offset = 0;
};

// If a daemon takes longer than this to become ready, a message says that the command is waiting for it.
constexpr auto kWaitNoticeDelay = std::chrono::seconds(1);
// The interval between status requests while waiting on the pipe through which a daemon signals that it is ready.
constexpr int kStatusPollIntervalMs = 500;
constexpr int kPortAttempts = 3;

Status wait_for_ports(const Daemon& daemon) {
  for (const auto& [address, purpose] : daemon.ports)
    HELIUM_TRY(process::wait_for_port(address, purpose, daemon.port_conflict_hint));
  return {};
}

bool has_a_taken_port(const Daemon& daemon) {
  return !std::ranges::all_of(daemon.ports, [](const auto& port) { return process::is_port_free(port.first); });
}

Status issue_daemon_credentials(const state::ClusterDir& cluster, const auth::Claims& claims,
                                std::vector<std::string>& argv) {
  if (!cluster.config.auth) return {};
  argv.insert(argv.end(), {"--credentials", credentials_file(cluster, state::credentials_name(claims)).string()});
  if (!cluster.config.runs_role(state::NodeRole::kControl)) return {};  // The file is part of the node's orders.
  HELIUM_ASSIGN(const auth::Keyring keys, read_keys(cluster));
  HELIUM_TRY(keys.issue(state::credentials_name(claims), claims));
  return {};
}

// Returns what all storage daemons have in common. `kind` is for messages, such as "storage broker".
Daemon storage_daemon(const state::ClusterDir& cluster, const auth::Claims& claims, std::string_view kind,
                      process::DaemonFiles files, const HostPort& address, const HostPort& http) {
  const bool is_broker = claims.role == auth::Role::kBroker;
  Daemon daemon;
  daemon.id = state::credentials_name(claims);
  daemon.files = std::move(files);
  daemon.status = http;
  daemon.add_credentials = std::bind_front(issue_daemon_credentials, std::cref(cluster), claims);
  daemon.port_conflict_hint =
      fmt::format("Stop that program, or change the {}'s port in '{}/config.json'.", kind, cluster.display_path());
  daemon.add_option(is_broker ? "--listen" : "--listen-pg", to_string(address));
  daemon.add_option("--listen-http", to_string(http));
  if (const ClusterIdentity identity = cluster.identity(); identity.is_known()) {  // It rejects other clusters.
    daemon.add_option("--cluster-id", identity.id);
    daemon.add_option("--cluster-folder", identity.dir);
  }
  if (is_broker) return daemon;
  daemon.add_option("--id", std::to_string(claims.number));
  daemon.add_option("--datadir", daemon.files.dir);
  daemon.add_option("--broker", to_string(cluster.config.advertised_broker_address()));
  if (const state::NodeId node = marker_node(cluster.config)) daemon.add_option("--marker-node", std::to_string(node));
  if (const auto store = cluster.object_store()) append_arguments(*store, daemon.arguments);
  return daemon;
}

fs::path stop_marker_of(const Daemon& daemon) { return daemon.files.pid_file.string() + ".stopped"; }

Result<LaunchedProcess> launch(const Daemon& daemon, Fd* ready_pipe = nullptr) {
  HELIUM_ASSIGN(const fs::path program, state::sibling_program(daemon.program));
  if (std::error_code ignored; fs::is_symlink(daemon.files.dir, ignored) && !fs::exists(daemon.files.dir, ignored))
    return fail(ErrorCode::kNotFound,
                fmt::format("directory '{}' is missing", fs::read_symlink(daemon.files.dir, ignored).string()),
                "Mount its disk. If the disk was replaced, create that directory.");
  HELIUM_TRY(make_dirs(daemon.files.dir));
  std::vector<std::string> argv{program.string()};
  argv.insert(argv.end(), daemon.arguments.begin(), daemon.arguments.end());
  if (daemon.add_credentials) HELIUM_TRY(daemon.add_credentials(argv));
  LaunchedProcess started;
  started.log_offset = size_or_zero(daemon.files.log_file);
  HELIUM_ASSIGN(started.pid, process::spawn_daemon(argv, daemon.files, {}, ready_pipe));
  return started;
}

// Extracts the final error line of a program that failed ("compute_ctl: …"), which makes the remaining log
// unnecessary. Returns an empty string if there is none, or if the message has more than one line.
std::string final_error_line(const std::string& tail) {
  for (const char* program : {"compute_ctl", "helium_follower", "pageserver", "safekeeper", "storage_broker",
                              "helium_control", "helium_proxy", "helium_node"}) {
    const std::string begin = fmt::format("  {}: ", program);
    const size_t at = tail.starts_with(begin) ? 0 : tail.rfind("\n" + begin);
    if (at == std::string::npos) continue;
    std::string error_line = tail.substr(tail.find(begin, at) + begin.size());
    error_line.erase(error_line.find_last_not_of('\n') + 1);
    return error_line.find('\n') == std::string::npos ? error_line : "";
  }
  return "";
}
// Prints what a starting daemon is waiting for, once the daemon has reported the same reason for kTimeout (two
// seconds). Each new reason is printed once in the same way.
class WaitReporter {
 public:
  void update(const std::string& name, const std::string& waits_for) {
    // Ignore the details in parentheses, which may change often.
    const std::string what = waits_for.substr(0, waits_for.find(" ("));
    const auto now = std::chrono::steady_clock::now();
    if (what != what_) {
      what_ = what;
      since_ = now;
      printed_ = false;
    }
    if (what.empty() || printed_ || now - since_ < kTimeout) return;
    printed_ = true;
    print_progress("{} waits for {} ...", name, waits_for);
  }

 private:
  static constexpr std::chrono::seconds kTimeout{2};
  std::string what_;
  std::chrono::steady_clock::time_point since_;
  bool printed_ = false;
};

Error error_with_log_tail(std::string message, const process::DaemonFiles& files, uintmax_t log_offset) {
  const std::string tail = process::log_tail(files.log_file, log_offset, kLogLines);
  if (const std::string error_line = final_error_line(tail); !error_line.empty()) {
    message += ": " + error_line;
  } else if (tail.empty()) {
    message += fmt::format(" (it wrote nothing to its log '{}')", files.log_file.string());
  } else {
    message += fmt::format("; the last lines of '{}':\n{}", files.log_file.string(), tail);
    message.erase(message.find_last_not_of('\n') + 1);
  }
  return Error{ErrorCode::kInternal, std::move(message)};
}

}  // namespace

Status check_is_local(const state::ClusterConfig& config, state::NodeId node, const std::string& daemon_name) {
  if (node == config.own_node) return {};
  const state::NodeConfig* const other = config.find_node(node);
  if (other == nullptr) return fail(ErrorCode::kNotFound, daemon_name + " was on a node that has been removed");
  return fail(ErrorCode::kInvalid, fmt::format("{} runs on node '{}'", daemon_name, other->name),
              fmt::format("Run the command on {}.", other->host));
}

Daemon broker_daemon(const state::ClusterDir& cluster) {
  const HostPort address = cluster.config.broker(), http = cluster.config.broker_http();
  Daemon daemon =
      storage_daemon(cluster, {auth::Role::kBroker, 0}, "storage broker", cluster.broker_files(), address, http);
  daemon.name = daemon.program = "storage_broker";
  daemon.start_message = fmt::format("Starting storage broker at {}.", to_string(address));
  daemon.ports = {{address, "the storage broker"}, {http, "the storage broker's HTTP"}};
  return daemon;
}

Daemon pageserver_daemon(const state::ClusterDir& cluster, const state::PageserverConfig& pageserver) {
  const state::ClusterConfig& config = cluster.config;
  const HostPort pages{config.host, pageserver.port}, http{config.host, pageserver.http_port};
  const std::string name = config.pageserver_name(pageserver.id);
  Daemon daemon = storage_daemon(cluster, {auth::Role::kPageserver, pageserver.id}, "pageserver",
                                 cluster.pageserver_files(pageserver.id), pages, http);
  daemon.name = config.pageservers.size() == 1 ? "pageserver" : name;
  daemon.start_message = fmt::format("Starting pageserver node {} at '{}' in \"{}\".", pageserver.id, to_string(pages),
                                     cluster.display_path());
  daemon.program = "pageserver";
  daemon.is_optional = config.pageservers.size() > 1;
  daemon.add_option("--pg-distrib-dir", config.pg_distrib_dir);
  daemon.arguments.push_back("--pg-records-dir=" + state::postgres_records_dir(cluster).string());
  if (config.check_redo) daemon.arguments.push_back("--check-redo");
  if (!pageserver.disk_budget.empty()) daemon.arguments.push_back("--disk-budget=" + pageserver.disk_budget);
  if (!pageserver.memory_budget.empty()) daemon.arguments.push_back("--memory-budget=" + pageserver.memory_budget);
  if (const auto bytes = cluster.config.pageserver_memory_bytes)
    daemon.arguments.push_back(fmt::format("--memory-bytes={}", *bytes));
  if (!pageserver.job_budget.empty()) daemon.arguments.push_back("--job-budget=" + pageserver.job_budget);
  daemon.arguments.push_back(fmt::format("--disk-reserve-bytes={}", disk_reserve_at(cluster, daemon.files.dir) / 2));
  daemon.ports = {{pages, name}, {http, name + "'s HTTP"}};
  return daemon;
}

Result<Daemon> safekeeper_daemon(const state::ClusterDir& cluster, uint64_t id) {
  const state::ClusterConfig& config = cluster.config;
  const state::SafekeeperConfig* safekeeper = config.find_safekeeper(id);
  if (safekeeper == nullptr) {
    std::vector<std::string> ids;
    for (const state::SafekeeperConfig& each : config.safekeepers) ids.push_back(std::to_string(each.id));
    return fail(ErrorCode::kNotFound,
                fmt::format("there is no safekeeper {}: this cluster has {}", id, state::join_names(ids)));
  }
  HELIUM_TRY(check_is_local(config, safekeeper->node, fmt::format("safekeeper {}", id)));
  const HostPort pg{config.host, safekeeper->pg_port};
  const HostPort http{config.host, safekeeper->http_port};
  Daemon daemon =
      storage_daemon(cluster, {auth::Role::kSafekeeper, id}, "safekeeper", cluster.safekeeper_files(id), pg, http);
  daemon.name = fmt::format("safekeeper {}", id);
  daemon.start_message =
      fmt::format("Starting safekeeper at '{}' in '{}/safekeepers/sk{}'.", to_string(pg), cluster.display_path(), id);
  daemon.program = "safekeeper";
  if (const auto& advertised = safekeeper->advertised) {
    daemon.add_option("--advertise-pg", to_string(advertised->pg()));
    daemon.add_option("--advertise-http", to_string(advertised->http()));
  }
  if (config.isolation.enabled)
    daemon.arguments.push_back(fmt::format("--lag-limit-bytes={}", config.isolation.lag_limit_bytes));
  if (config.keep_wal_mb) daemon.add_option("--keep-wal-mb", std::to_string(*config.keep_wal_mb));
  if (config.wal_upload_interval)
    daemon.arguments.push_back(fmt::format("--wal-upload-interval={}", *config.wal_upload_interval));
  if (config.evict_idle_after) daemon.add_option("--evict-idle-after", std::to_string(*config.evict_idle_after));
  daemon.ports = {{pg, daemon.name}, {http, daemon.name + "'s HTTP"}};
  // Memberships record the safekeepers' addresses, so the port can change only while there are no tenants.
  if (!config.tenants.empty())
    daemon.port_conflict_hint =
        fmt::format("Stop that program, or replace this safekeeper with 'helium admin safekeeper replace {} NEW'.", id);
  return daemon;
}

std::vector<Daemon> storage_daemons(const state::ClusterDir& cluster) {
  const state::ClusterConfig& config = cluster.config;
  std::vector<Daemon> daemons;
  if (config.runs_role(state::NodeRole::kControl)) daemons.push_back(broker_daemon(cluster));
  for (const state::PageserverConfig& pageserver : config.pageservers) {
    if (pageserver.node == config.own_node) daemons.push_back(pageserver_daemon(cluster, pageserver));
  }
  for (const state::SafekeeperConfig& safekeeper : config.safekeepers) {
    if (safekeeper.role == state::SafekeeperRole::kRetired || safekeeper.node != config.own_node) continue;
    if (Result<Daemon> daemon = safekeeper_daemon(cluster, safekeeper.id)) daemons.push_back(std::move(*daemon));
  }
  return daemons;
}

std::optional<pid_t> find_daemon(const Daemon& daemon) {
  if (!http::is_socket_address(daemon.status))
    return process::find_daemon(daemon.program, daemon.files, daemon.status.port);
  if (const std::optional<pid_t> pid = process::running_pid(daemon.files.pid_file)) return pid;
  const fs::path path = daemon.status.host;
  const Result<Fd> dir = open_file(path.parent_path(), O_PATH);
  const Result<Fd> socket = dir ? connect_in(*dir, path.filename().native()) : fail(dir.error());
  ucred peer{};
  if (socklen_t size = sizeof peer; !socket || ::getsockopt(socket->get(), SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0)
    return std::nullopt;
  return process::adopt_if_daemon(daemon.program, daemon.files, peer.pid);
}

bool has_crashed(const Daemon& daemon) {
  return ::access(daemon.files.pid_file.c_str(), F_OK) == 0 && !find_daemon(daemon);
}

void keep_stopped(const Daemon& daemon) {
  const Result<Fd> created = open_untrusted_file(stop_marker_of(daemon), O_CREAT | O_WRONLY);
  // If helium_control has to start on a full disk, this space becomes free for its pid file, its log and SQLite.
  if (created && daemon.id == "control") (void)::posix_fallocate(created->get(), 0, 512 << 10);
  if (!created && created.error().code != ErrorCode::kNotFound)
    print_progress("warning: {} may be restarted automatically: {}", daemon.name, created.error().message);
}

void allow_restart(const Daemon& daemon) { ::unlink(stop_marker_of(daemon).c_str()); }

bool was_stopped_by_command(const Daemon& daemon) { return ::access(stop_marker_of(daemon).c_str(), F_OK) == 0; }

Status wait_until_ready(const std::string& name, pid_t pid, const HostPort& status, const process::DaemonFiles& files,
                        uintmax_t log_offset, Timeout timeout, Readiness (*is_ready)(const std::string& body),
                        std::string (*waits_for)(const std::string& body), const Fd& ready_pipe,
                        bool is_interruptible) {
  const auto begin = std::chrono::steady_clock::now();
  const auto deadline = begin + timeout;
  constexpr Backoff kBackoff{Timeout(1), Timeout(10)};
  Timeout pause = kBackoff.first;
  bool printed_notice = false;
  WaitReporter wait_reporter;
  while (true) {
    if (pollfd ready_poll{ready_pipe.get(), POLLIN, 0}; ready_pipe) ::poll(&ready_poll, 1, kStatusPollIntervalMs);
    const Result<std::string> response =
        http::expect_ok(http::request(status, "GET", "/v1/status", "", std::chrono::seconds(2)));
    const Readiness readiness = response ? is_ready(*response) : Readiness::kNotYet;
    if (readiness == Readiness::kReady && !process::has_exited(pid)) return {};
    if (is_interruptible) HELIUM_TRY(state::check_not_interrupted());
    if (response && waits_for != nullptr) wait_reporter.update(name, waits_for(*response));
    if (process::has_exited(pid)) return fail(error_with_log_tail(name + " exited during startup", files, log_offset));
    if (readiness == Readiness::kFailed) {
      // Wait for the process to exit before reading its log, because it logs the reason for the failure just before
      // exiting.
      while (!process::has_exited(pid) && std::chrono::steady_clock::now() < deadline)
        std::this_thread::sleep_for(pause);
      return fail(error_with_log_tail(name + " failed to start", files, log_offset));
    }
    if (std::chrono::steady_clock::now() >= deadline) {
      return fail(error_with_log_tail(fmt::format("{} does not respond at {} after {} s", name, to_string(status),
                                                  std::chrono::duration_cast<std::chrono::seconds>(timeout).count()),
                                      files, log_offset));
    }
    if (!printed_notice && std::chrono::steady_clock::now() >= begin + kWaitNoticeDelay) {
      print_progress("Waiting for {} to respond at {} (its log: '{}') ...", name, to_string(status),
                     files.log_file.string());
      printed_notice = true;
    }
    // On a busy machine, frequent requests would slow the start further.
    const auto waited = std::chrono::duration_cast<Timeout>(std::chrono::steady_clock::now() - begin);
    std::this_thread::sleep_for(std::clamp(waited / 8, pause, Timeout(100)));
    pause = kBackoff.next(pause);
  }
}

namespace {

// helium_node may have restarted the daemon a moment ago. One that listens but hangs is not waited for.
Status wait_if_starting(const Daemon& daemon, pid_t pid) {
  const Result<http::Response> response =
      http::request(daemon.status, "GET", "/v1/status", "", std::chrono::seconds(1));
  if (!response && response.error().code == ErrorCode::kUnavailable)
    HELIUM_TRY(wait_until_ready(daemon.name, pid, daemon.status, daemon.files,
                                process::log_offset_of_running_daemon(daemon.files), kStartTimeout,
                                [](const std::string&) { return Readiness::kReady; }));
  print_line("{} is already running, pid: {}", daemon.name, pid);
  return {};
}

Status wait_for_start(const Daemon& daemon, Result<LaunchedProcess> launched) {
  print_line("{}", daemon.start_message);
  for (int attempt = 1;; ++attempt) {
    if (!launched) return fail(std::move(launched).error().context(daemon.name));
    Status ready = wait_until_ready(daemon.name, launched->pid, daemon.status, daemon.files, launched->log_offset,
                                    kStartTimeout, [](const std::string&) { return Readiness::kReady; });
    if (ready) break;
    // Retry if an outgoing connection took the port between the check and the launch.
    if (attempt == kPortAttempts || !process::has_exited(launched->pid) || !has_a_taken_port(daemon)) return ready;
    HELIUM_TRY(wait_for_ports(daemon));
    launched = launch(daemon);
  }
  print_line("{} started, pid: {}", daemon.name, launched->pid);
  return {};
}

}  // namespace

Status start_daemons(const std::vector<Daemon>& daemons, Status* optional_daemon_error) {
  const auto defer_optional_error = [&](const Daemon& daemon, Status status) {
    if (!daemon.is_optional || optional_daemon_error == nullptr) return status;
    keep_first_error(*optional_daemon_error, std::move(status));
    return Status();
  };
  // The daemons that are already running (with their pid) or whose ports are free (without a pid).
  std::vector<std::pair<const Daemon*, std::optional<pid_t>>> startable;
  for (const Daemon& daemon : daemons) {
    allow_restart(daemon);
    const std::optional<pid_t> running = find_daemon(daemon);
    const Status has_ports = running ? Status() : wait_for_ports(daemon);
    HELIUM_TRY(defer_optional_error(daemon, has_ports));
    if (has_ports) startable.emplace_back(&daemon, running);
  }
  std::vector<Result<LaunchedProcess>> launched;
  for (const auto& [daemon, running] : startable)
    launched.push_back(running ? Result<LaunchedProcess>(LaunchedProcess{*running, 0}) : launch(*daemon));
  for (size_t i = 0; i < startable.size(); ++i) {
    const auto& [daemon, running] = startable[i];
    HELIUM_TRY(defer_optional_error(
        *daemon, running ? wait_if_starting(*daemon, *running) : wait_for_start(*daemon, std::move(launched[i]))));
  }
  return {};
}

Status launch_daemon(const Daemon& daemon) {
  HELIUM_TRY(launch(daemon));
  return {};
}

Status replace_daemon(Daemon daemon) {
  const std::optional<pid_t> old = find_daemon(daemon);
  if (!old) return start_daemons({daemon});
  // The old process's pid file is renamed to make way for the new one. The old process keeps its lock on the renamed
  // file.
  const std::string old_pid_file = daemon.files.pid_file.string() + ".old";
  if (::rename(daemon.files.pid_file.c_str(), old_pid_file.c_str()) != 0)
    return fail_errno("rename the pid file", errno);
  daemon.arguments.push_back("--take-over");
  // The new process signals through this pipe that it is ready. Polling the status port would not show that, because
  // the old process still responds on it.
  Fd ready_pipe;
  const Result<LaunchedProcess> started = launch(daemon, &ready_pipe);
  pollfd ready_poll{ready_pipe.get(), POLLIN, 0};
  if (started && ::poll(&ready_poll, 1, static_cast<int>(kStartTimeout.count())) == 1 &&
      (ready_poll.revents & POLLIN) != 0) {
    ::unlink(old_pid_file.c_str());
    print_line("{} started, pid: {}; the previous process (pid: {}) exits when its last session ends", daemon.name,
               started->pid, *old);
    return {};
  }
  if (started) ::kill(started->pid, SIGKILL);
  ::rename(old_pid_file.c_str(), daemon.files.pid_file.c_str());
  if (!started) return fail(started.error());
  return fail(
      error_with_log_tail(fmt::format("the new {} did not start, and the old one is still running", daemon.name),
                          daemon.files, started->log_offset));
}

Status stop_daemons(const std::vector<Daemon>& daemons, StopMode mode) {
  const Timeout timeout = mode == StopMode::kFast ? kStopTimeout : kKillTimeout;
  std::vector<bool> signalled;
  for (const Daemon& daemon : daemons) {
    keep_stopped(daemon);
    find_daemon(daemon);  // Recreates the pid file if it was lost.
    signalled.push_back(process::signal_daemon(daemon.files.pid_file, mode == StopMode::kFast ? SIGTERM : SIGKILL));
  }
  Status status;
  for (size_t i = 0; i < daemons.size(); ++i) {
    const Daemon& daemon = daemons[i];
    if (!signalled[i]) {
      process::wait_until_stopped(daemon.files.pid_file, Timeout(0));  // Removes a stale pid file.
      print_line("{} is not running", daemon.name);
    } else if (process::wait_until_stopped(daemon.files.pid_file, timeout, daemon.name)) {
      print_line("{} stopped", daemon.name);
    } else if (status) {
      status =
          fail(ErrorCode::kTimeout, fmt::format("{} did not stop within {} s", daemon.name, timeout.count() / 1000),
               fmt::format("Check its log '{}'{}.", daemon.files.log_file.string(),
                           mode == StopMode::kFast ? ", or stop it with -m immediate" : ""));
    }
  }
  return status;
}

Status print_daemon_status(const Daemon& daemon) {
  const std::optional<pid_t> pid = find_daemon(daemon);
  if (!pid)
    return fail(ErrorCode::kUnavailable, fmt::format("{} is not running", daemon.name),
                "Start it with 'helium start'.");
  const Result<std::string> response =
      http::expect_ok(http::request(daemon.status, "GET", "/v1/status", "", std::chrono::seconds(2)));
  if (!response) {
    return fail(
        ErrorCode::kUnavailable,
        fmt::format("{} is running (pid: {}), but does not respond at {}", daemon.name, *pid, to_string(daemon.status)),
        fmt::format("Check its log '{}'.", daemon.files.log_file.string()));
  }
  print_line("{} is running, pid: {}, at {}, HTTP at {}", daemon.name, *pid, daemon.address(),
             to_string(daemon.status));
  return {};
}

}  // namespace helium::node
