#include "control/core/endpoints/running_endpoints.h"

#include "common/base/threads/mutex.h"
#include "control/core/computes/assignments.h"
#include "control/core/endpoints/endpoint_node.h"
#include "control/core/endpoints/endpoint_records.h"
#include "control/core/frozen/frozen_records.h"

namespace helium::control {
namespace {

// The result of checking the pid files of all endpoints.
struct AgentScan {
  std::filesystem::path cluster_dir;
  state::Revision revision = 0;  // The scan has seen all launches up to this revision.
  std::set<std::string> running{};
  std::chrono::steady_clock::time_point expires_at{};
};

// Returns a scan that all periodic tasks of the process share. It lasts a minute, or longer if there are many
// endpoints.
std::shared_ptr<const AgentScan> scan_agents(const state::Cluster& cluster) {
  constexpr Timeout kLifetimePerEndpoint{100};
  static Mutex mutex;                                           // Serializes the scans.
  static auto& latest = *new std::shared_ptr<const AgentScan>;  // Threads may use it after main() returns.
  const MutexLock lock(mutex);
  const auto now = std::chrono::steady_clock::now();
  if (latest && latest->cluster_dir == cluster.dir() && now < latest->expires_at) return latest;
  AgentScan scan{cluster.dir(), cluster.state().loaded_revision()};
  const std::vector<std::string> names = endpoint_dir_names(cluster);
  for (const std::string& name : names) {
    if (process::running_pid(cluster.endpoint_files(name).pid_file)) scan.running.insert(name);
  }
  scan.expires_at = now + std::max<Timeout>(std::chrono::minutes(1), kLifetimePerEndpoint * std::ssize(names));
  return latest = std::make_shared<const AgentScan>(std::move(scan));
}

}  // namespace

std::vector<std::string> endpoint_dir_names(const state::Cluster& cluster) {
  std::vector<std::string> names;
  std::error_code error;
  for (std::filesystem::directory_iterator it(cluster.endpoints_dir(), error), end; !error && it != end;
       it.increment(error))
    names.push_back(it->path().filename());
  return names;
}

std::vector<Endpoint> RunningEndpoints::list(const state::Cluster& cluster, std::vector<Endpoint>* stopped) {
  const auto is_running = [&](const std::string& name) {
    return process::running_pid(cluster.endpoint_files(name).pid_file).has_value();
  };
  std::set<std::string> remote;
  for (const state::NodeConfig& node : cluster.config.nodes) {
    if (!may_run_endpoints(node)) continue;
    for (const Assignment& each : active_assignments_on(cluster, node.id).value_or(std::vector<Assignment>())) {
      if (!each.is_running) continue;
      names_.insert(each.name);  // This also finds an endpoint that this node has woken without the control plane.
      if (node.id != cluster.config.own_node) remote.insert(each.name);
    }
  }
  // A launch is not recorded if the disk is full, or if the launching process is killed at that moment.
  if (std::chrono::steady_clock::now() >= next_full_check_) {
    const std::shared_ptr<const AgentScan> scan = scan_agents(cluster);
    next_full_check_ = scan->expires_at;
    names_.insert(scan->running.begin(), scan->running.end());
    if (revision_ == 0) revision_ = scan->revision;
  }
  if (const auto launches = cluster.state().records().changes_since(revision_, {kLaunchKind})) {
    revision_ = launches->revision;
    for (const state::Document& launch : launches->written) {
      if (!launches->is_complete || is_running(launch.id)) names_.insert(launch.id);
    }
  }
  std::vector<Endpoint> running;
  std::erase_if(names_, [&](const std::string& name) {
    // A thaw is no launch, so the name must stay.
    if (!remote.contains(name) && is_frozen(cluster, name)) return false;
    Result<Endpoint> endpoint = find_endpoint(cluster, name);
    const bool runs = endpoint && !is_local(cluster.config, *endpoint) ? remote.contains(name) : is_running(name);
    std::vector<Endpoint>* destination = runs ? &running : stopped;
    if (endpoint && destination != nullptr) destination->push_back(std::move(*endpoint));
    return !runs;
  });
  return running;
}

}  // namespace helium::control
