#include "node/endpoints/compute_maintenance.h"

#include <chrono>
#include <csignal>
#include <filesystem>
#include <utility>

#include "common/base/log.h"
#include "common/state/endpoint.h"
#include "node/daemons/lease.h"
#include "node/daemons/node_orders.h"
#include "node/endpoints/compute_host.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/launch_markers.h"
#include "node/endpoints/local_limits.h"
#include "node/endpoints/saved_assignments.h"
#include "common/io/untrusted_file.h"
#include "node/daemons/node_messages.h"

namespace helium::node {
namespace {

// No order is on its way for this long.
constexpr auto kEndedAssignmentLifetime = std::chrono::days(1);

Mutex running_mutex;
std::vector<state::Endpoint> running_at_last_tick GUARDED_BY(running_mutex);
std::map<std::string, wire::EndpointHealth> health_by_endpoint GUARDED_BY(running_mutex);

void remove_old_ended_assignments(const state::ClusterDir& cluster, const std::vector<std::string>& names) {
  for (const std::string& name : names) {
    const std::filesystem::path file = saved_assignment_file(cluster, name);
    const Result<state::WorkLock> lock = lock_saved_assignment(cluster, name);
    std::error_code error;
    const auto written_at = std::filesystem::last_write_time(file, error);
    if (!lock || error || std::chrono::file_clock::now() - written_at < kEndedAssignmentLifetime) continue;
    const Result<SavedAssignment> saved = read_saved_assignment(cluster, name);
    if (saved && saved->is_ended && saved->registration.empty()) std::filesystem::remove(file, error);
  }
}

}  // namespace

std::set<std::string> ComputeMaintenance::possibly_running(const state::ClusterDir& cluster) {
  std::set<std::string> names;
  for (const auto& [name, watch] : watches_) names.insert(name);
  for (const std::string& name : list_launch_markers(cluster)) names.insert(name);
  for (const std::string& name : names) budget_.on_endpoint_used(name);
  // A launch leaves no marker if the disk is full, or if the launching process is killed at that moment.
  if (full_check_.is_due()) {
    const std::vector<std::string> all = saved_assignment_names(cluster);
    names.insert(all.begin(), all.end());
    full_check_.on_scanned(all.size());
  }
  return names;
}

void ComputeMaintenance::tick(const state::ClusterDir& cluster) {
  const std::set<std::string> names = possibly_running(cluster);
  std::map<std::string, HeartbeatWatch> before = std::exchange(watches_, {});
  std::vector<state::Endpoint> running;
  for (const std::string& name : names) {
    if (!process::running_pid(cluster.endpoint_files(name).pid_file)) {
      remove_launch_marker(cluster, name);
      // An agent that was killed, for example by its LeaseTimer, has left its heartbeat file.
      if (before.contains(name) &&
          (needs_lease(cluster.config.nodes, cluster.config.own_node) || must_resume_subscriptions(cluster, name)) &&
          ::access((cluster.endpoint_files(name).dir / wire::kHeartbeatFile).c_str(), F_OK) == 0)
        report_unordered_exit();
      continue;
    }
    add_launch_marker(cluster, name);
    // The storage nodes refuse the computes of a removed node.
    if (!check_not_removed(cluster)) signal_agent(cluster, name, SIGINT);
    (void)update_compute_trust(cluster, name);
    if (is_frozen(cluster, name)) {
      watches_[name] = {};  // A thaw is no launch, so the name must stay.
      continue;
    }
    const Result<SavedAssignment> saved = read_saved_assignment(cluster, name);
    HeartbeatWatch& watch = watches_[name] = before[name];
    if (!saved) continue;
    const state::Endpoint endpoint = saved_endpoint(cluster, name, saved->registration);
    // The state of a process in a sandbox is not visible here, so it gets more time.
    if (kill_if_hung(cluster, endpoint, watch, process::hang_timeout() * (cluster.config.isolation.enabled ? 2 : 1)))
      report_unordered_exit();

    running.push_back(endpoint);
  }
  update_limits(cluster, running);
  freezer_.tick(cluster, running);
  {
    const MutexLock lock(running_mutex);
    running_at_last_tick = std::move(running);
  }
  if (!sweep_.is_due()) return;
  const std::vector<std::string> all = saved_assignment_names(cluster);
  remove_old_ended_assignments(cluster, all);
  sweep_.on_scanned(all.size());
}

void read_heartbeats(const state::ClusterDir& cluster) {
  MutexLock lock(running_mutex);
  const std::vector<state::Endpoint> running = running_at_last_tick;
  lock.unlock();
  std::map<std::string, wire::EndpointHealth> healths;
  for (const state::Endpoint& endpoint : running) {
    const std::string text =
        read_untrusted_file(cluster.endpoint_files(endpoint.name).dir / wire::kHeartbeatFile, wire::kHeartbeatBytesMax)
            .value_or("");
    if (text.empty()) continue;
    if (const auto health = decode_message<wire::EndpointHealth>(text)) healths[endpoint.name] = *health;
  }
  lock.lock();
  health_by_endpoint = std::move(healths);
}

std::map<std::string, wire::EndpointHealth> reported_endpoint_health() {
  const MutexLock lock(running_mutex);
  return health_by_endpoint;
}

}  // namespace helium::node
