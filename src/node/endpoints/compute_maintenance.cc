#include "node/endpoints/compute_maintenance.h"

#include <chrono>
#include <csignal>
#include <filesystem>
#include <utility>

#include "common/base/log.h"
#include "common/base/text/json.h"
#include "common/http/client.h"
#include "common/state/endpoint.h"
#include "node/daemons/front.h"
#include "node/daemons/lease.h"
#include "node/daemons/node_orders.h"
#include "node/endpoints/compute_host.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/launch_markers.h"
#include "node/endpoints/local_limits.h"
#include "node/endpoints/saved_assignments.h"

namespace helium::node {
namespace {

// No order is on its way for this long.
constexpr auto kEndedAssignmentLifetime = std::chrono::days(1);
constexpr uint64_t kTicksWithoutLeaseMax = 60;

bool lacks_lease(const state::ClusterDir& cluster) {
  if (!needs_lease(cluster.config.nodes, cluster.config.own_node)) return false;
  const Result<std::string> body =
      http::expect_ok(http::request(relay_daemon(cluster).status, "GET", "/v1/status", "", std::chrono::seconds(1)));
  nlohmann::json status = try_parse_json(body.value_or(""));
  return status.is_object() && status["may_serve"] == false;
}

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
  std::vector<state::Endpoint> running, with_ports;
  for (const std::string& name : names) {
    if (!process::running_pid(cluster.endpoint_files(name).pid_file)) {
      remove_launch_marker(cluster, name);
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
    if (kill_if_hung(cluster, endpoint, watch, agent_timeout())) report_unordered_exit();
    if (endpoint.pg_port != 0) with_ports.push_back(endpoint);
    running.push_back(endpoint);
  }
  update_limits(cluster, running);
  freezer_.tick(cluster, running);
  // The relay holds back the other clients of a node without a lease. Those of a TCP port could read old rows for ever.
  ticks_without_lease_ = !with_ports.empty() && lacks_lease(cluster) ? ticks_without_lease_ + 1 : 0;
  for (const state::Endpoint& endpoint : with_ports) {
    if (ticks_without_lease_ >= kTicksWithoutLeaseMax && kill_without_order(cluster, endpoint))
      log::info("stopped an endpoint with a TCP port, because the node has no lease", {{"endpoint", endpoint.name}});
  }
  if (!sweep_.is_due()) return;
  const std::vector<std::string> all = saved_assignment_names(cluster);
  remove_old_ended_assignments(cluster, all);
  sweep_.on_scanned(all.size());
}

}  // namespace helium::node
