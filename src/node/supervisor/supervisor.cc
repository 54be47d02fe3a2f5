#include "node/supervisor/supervisor.h"

#include <fmt/format.h>
#include <signal.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/http/client.h"
#include "common/io/durable_file.h"
#include "common/io/entry_names.h"
#include "common/state/release.h"
#include "common/state/work_lock.h"
#include "node/daemons/daemons.h"
#include "node/daemons/disk_check.h"
#include "node/daemons/etcd_daemon.h"
#include "node/daemons/front.h"
#include "node/daemons/node_marker.h"
#include "node/daemons/node_orders.h"
#include "node/daemons/daemon_watch.h"
#include "node/daemons/certificates.h"

namespace helium::supervisor {
namespace {

using namespace std::chrono_literals;

constexpr const char* kDiskCheck = "disk";
// A disk is very slow if all its syncs have taken this long for that long.
constexpr auto kSlowSync = 1s, kSlowDiskPeriod = 8s;

// Returns true if the process runs another file than the one that a restart would run. That does not count for etcd,
// which is not part of a release, or for the relay, which like the endpoints keeps running across upgrades.
bool is_outdated(const node::Daemon& daemon, pid_t pid) {
  if (daemon.id == node::kEtcdId || daemon.id == "relay") return false;
  const Result<std::filesystem::path> program = state::sibling_program(daemon.program);
  std::error_code error;  // Only root may inspect the proxy's process.
  return program && !std::filesystem::equivalent(fmt::format("/proc/{}/exe", pid), *program, error) && !error;
}

// Tells the running safekeepers and pageservers which brokers exist (docs/protocols/broker.md).
Status write_broker_list(const state::ClusterDir& cluster) {
  std::string text;
  for (const HostPort& control : cluster.config.control_addresses())
    text += to_string(HostPort{control.host, cluster.config.storage_broker.port}) + "\n";
  const std::filesystem::path file = cluster.dir() / "brokers";
  return read_text_file(file) == text ? Status() : write_durable(file, as_bytes(text));
}

// Returns the running safekeepers and pageservers of the directory by their pid files, whatever the configuration says.
std::map<std::filesystem::path, pid_t> find_storage_processes(const std::filesystem::path& dir) {
  std::map<std::filesystem::path, pid_t> running;
  for (const auto& [parent, name] : {std::pair(dir, "pageserver.pid"), {dir / "safekeepers", "safekeeper.pid"}}) {
    for (const std::string& daemon : entry_names(parent)) {
      const std::filesystem::path file = parent / daemon / name;
      if (::access(file.c_str(), F_OK) != 0) continue;
      if (const std::optional<pid_t> pid = process::running_pid(file)) running[file] = *pid;
    }
  }
  return running;
}

// Kills the daemons and the endpoints, because no command can stop them without control.db.
[[noreturn]] void exit_with_all_processes(const state::ClusterDir& cluster) {
  log::error("ending all processes because the cluster's directory is being deleted",
             {{"folder", cluster.dir().string()}});
  for (const node::Daemon& daemon : configured_daemons(cluster)) {
    if (daemon.id == node::kNodeAgentId) continue;
    if (const std::optional<pid_t> pid = node::find_daemon(daemon)) ::kill(*pid, SIGKILL);
  }
  for (const std::string& name : entry_names(cluster.endpoints_dir()))
    process::signal_daemon(cluster.endpoint_files(name).pid_file, SIGKILL);
  std::_Exit(EXIT_FAILURE);
}

}  // namespace

std::vector<node::Daemon> configured_daemons(const state::ClusterDir& cluster) {
  std::vector<node::Daemon> daemons = node::all_daemons(cluster);
  if (node::has_etcd_member(cluster))
    daemons.push_back(node::etcd_daemon(cluster, *cluster.config.find_node(cluster.config.own_node)));
  return daemons;
}

Supervisor::Supervisor(state::ClusterDir cluster) : cluster_(std::move(cluster)) {
  watch(kDiskCheck, [dir = cluster_.dir(), this]() -> Status {
    HELIUM_TRY(node::check_not_fenced(cluster_));  // The disk of a fenced node counts as lost.
    const Clock::time_point begin = Clock::now();
    HELIUM_TRY(node::check_disk(dir));
    const MutexLock lock(mutex_);
    if (Clock::now() - begin < kSlowSync) fast_sync_at_ = Clock::now();
    return {};
  });
  // The first report must list all daemons, because a node whose listed daemons are healthy counts as ready.
  if (node::check_not_removed(cluster_)) {
    for (const node::Daemon& daemon : configured_daemons(cluster_))
      if (daemon.id != node::kNodeAgentId) watch_daemon(daemon);
  }
  task_ = {500ms, PeriodicTask::FirstRun::kImmediately, [this] { reconcile(); }};
}

void Supervisor::watch_daemon(const node::Daemon& daemon) {
  addresses_.try_emplace(daemon.id, daemon.status);
  watch(daemon.id, [checked = node::DaemonWatch(daemon)]() mutable { return checked.check(); });
}

void Supervisor::watch(const std::string& name, std::function<Status()> check) {
  const MutexLock lock(mutex_);
  if (watched_.contains(name)) return;
  watched_[name].check = {
      1s, PeriodicTask::FirstRun::kImmediately, [this, name, check] {
        const Status healthy = check();
        const MutexLock result_lock(mutex_);
        const auto found = watched_.find(name);
        if (found == watched_.end()) return;
        if (!healthy && healthy.error().code == ErrorCode::kUnavailable && found->second.error.empty())
          refusals_.emplace(name, Clock::now());
        found->second.error = healthy ? "" : healthy.error().message;
        found->second.checked_at = Clock::now();
      }};
}

void Supervisor::reconcile() {
  if (node::is_cluster_dir_being_deleted(cluster_)) exit_with_all_processes(cluster_);
  // Find the processes first. The configuration that is read afterwards then includes each one that was just added.
  const std::map<std::filesystem::path, pid_t> storage = find_storage_processes(cluster_.dir());
  std::map<std::filesystem::path, pid_t> unwanted = storage;
  std::vector<std::string> outdated;
  if (!cluster_.refresh()) return;
  std::set<std::string> names{kDiskCheck};
  const bool is_removed = !node::check_not_removed(cluster_);
  (void)write_broker_list(cluster_);  // The next call repeats it.
  for (const node::Daemon& daemon : configured_daemons(cluster_)) {
    if (daemon.id == node::kNodeAgentId) {
      // Opening and closing its own pid file would release this process's lock on it.
      if (is_outdated(daemon, ::getpid())) outdated.push_back(daemon.id);
      continue;
    }
    if (is_removed) {
      if (const auto pid = process::running_pid(daemon.files.pid_file)) unwanted[daemon.files.pid_file] = *pid;
      continue;
    }
    unwanted.erase(daemon.files.pid_file);
    watch_daemon(daemon);
    // The check of an old address ends below, and the next call starts a new one.
    if (std::exchange(addresses_.at(daemon.id), daemon.status) == daemon.status) names.insert(daemon.id);
    RestartSchedule& schedule = restarts_[daemon.id];
    const auto known = storage.find(daemon.files.pid_file);
    const std::optional<pid_t> pid = known != storage.end() ? known->second : node::find_daemon(daemon);
    if (pid && is_outdated(daemon, *pid)) outdated.push_back(daemon.id);
    if (pid || node::was_stopped_by_command(daemon) || !schedule.is_due(Clock::now())) continue;
    // A command that holds the lock is starting or stopping daemons itself.
    const Result<state::WorkLock> lock = state::lock_daemons(cluster_, Timeout(0));
    if (!lock || node::find_daemon(daemon) || node::was_stopped_by_command(daemon)) continue;
    if (!node::check_not_fenced(cluster_)) continue;
    schedule.record_start(Clock::now());
    {
      const MutexLock starts_lock(mutex_);
      starts_.emplace(daemon.id, Clock::now());
    }
    log::info("starting a daemon", {{"daemon", daemon.id}});
    if (const Status started = node::launch_daemon(daemon); !started && !node::find_daemon(daemon))
      log::warn("could not start a daemon", {{"daemon", daemon.id}, {"error", started.error()}});
    // A stop command writes its marker and then looks for the process, so one side always sees the other.
    if (node::was_stopped_by_command(daemon)) process::signal_daemon(daemon.files.pid_file, SIGKILL);
  }
  const std::set<pid_t> signaled = std::exchange(stopping_, {});
  for (const auto& [pid_file, pid] : unwanted) {
    if (signaled.contains(pid)) {
      stopping_.insert(pid);
      continue;
    }
    // A command that holds the lock may be starting this daemon, from the configuration before the change.
    const Result<state::WorkLock> lock = state::lock_daemons(cluster_, Timeout(0));
    if (!lock && lock.error().code == ErrorCode::kTimeout) continue;
    stopping_.insert(pid);
    log::info("stopping a daemon that has left the configuration", {{"directory", pid_file.parent_path().string()}});
    process::signal_daemon(pid_file, SIGTERM);
  }
  if (Clock::now() - certificates_read_at_ > 10s) {
    certificates_read_at_ = Clock::now();
    std::map<std::string, int> expiring = node::find_expiring_certificates(cluster_);
    const MutexLock lock(mutex_);
    expiring_certificates_ = std::move(expiring);
  }
  const node::DiskReport disk = node::measure_disk(cluster_);
  std::vector<PeriodicTask> ended;  // They are destroyed after the lock, which their threads need.
  const MutexLock lock(mutex_);
  outdated_daemons_ = std::move(outdated);
  disk_ = disk;
  for (auto* times : {&starts_, &refusals_})
    std::erase_if(*times, [](const auto& each) { return Clock::now() - each.second > 1min; });
  for (auto each = watched_.begin(); each != watched_.end();) {
    if (!names.contains(each->first)) ended.push_back(std::move(each->second.check));
    each = names.contains(each->first) ? std::next(each) : watched_.erase(each);
  }
}

node::NodeReport Supervisor::report() const {
  static const int64_t started_at_ms = state::unix_millis();
  node::NodeReport report{.version = state::own_release().name, .clock_ms = state::unix_millis()};
  report.cluster_version = state::own_release().cluster_version;
  report.started_at_ms = started_at_ms;
  const MutexLock lock(mutex_);
  report.outdated_daemons = outdated_daemons_;
  report.disk = disk_;
  report.expiring_certificates = expiring_certificates_;
  report.disk.is_slow = Clock::now() - fast_sync_at_ > kSlowDiskPeriod;
  for (const auto& [name, each] : watched_) {
    const std::string error =
        Clock::now() - each.checked_at > node::kDaemonCheckTimeout ? node::kDaemonIsSilent : each.error;
    if (name == kDiskCheck)
      report.disk_error = error;
    else
      report.daemons.push_back({name, error.empty(), error, static_cast<uint32_t>(starts_.count(name)),
                                static_cast<uint32_t>(refusals_.count(name))});
  }
  return report;
}

}  // namespace helium::supervisor
