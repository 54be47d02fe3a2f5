#include "control/core/computes/compute_maintenance.h"

#include <chrono>
#include <csignal>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/base/log.h"
#include "common/http/client.h"
#include "control/core/computes/compute_host.h"
#include "control/core/computes/saved_assignments.h"
#include "control/node/node_orders.h"
#include "control/node/relay_daemons.h"
#include "control/core/units/local_limits.h"
#include "control/core/frozen/frozen_records.h"

namespace helium::control {
namespace {

// No order is on its way for this long.
constexpr auto kEndedAssignmentLifetime = std::chrono::days(1);
constexpr uint64_t kTicksPerSweep = 600, kTicksWithoutLeaseMax = 60;

bool lacks_lease(const state::Cluster& cluster) {
  const Result<std::string> body = http::expect_ok(
      http::request(node::relay_daemon(cluster).status, "GET", "/v1/status", "", std::chrono::seconds(1)));
  nlohmann::json status = nlohmann::json::parse(body.value_or(""), nullptr, false);
  return status.is_object() && status["may_serve"] == false;
}

void remove_old_ended_assignments(const state::Cluster& cluster) {
  for (const std::string& name : saved_assignment_names(cluster)) {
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

void ComputeMaintenance::tick(const state::Cluster& cluster) {
  std::map<std::string, HeartbeatWatch> before = std::exchange(watches_, {});
  std::vector<Endpoint> running, with_ports;
  for (const std::string& name : saved_assignment_names(cluster)) {
    if (!process::running_pid(cluster.endpoint_files(name).pid_file)) continue;
    // The storage nodes refuse the computes of a removed node.
    if (!node::check_not_removed(cluster)) signal_agent(cluster, name, SIGINT);
    (void)update_compute_trust(cluster, name);
    if (is_frozen(cluster, name)) continue;
    const Result<SavedAssignment> saved = read_saved_assignment(cluster, name);
    HeartbeatWatch& watch = watches_[name] = before[name];
    if (!saved) continue;
    const Endpoint endpoint = saved_endpoint(cluster, name, saved->registration);
    // On its own node, the leader replaces a hung agent sooner.
    if (kill_if_hung(cluster, endpoint, watch, agent_timeout() * 3 / 2) && kill_without_order(cluster, endpoint))
      log::warn("killed an agent that did not respond", {{"endpoint", name}});
    if (endpoint.pg_port != 0) with_ports.push_back(endpoint);
    running.push_back(endpoint);
  }
  update_limits(cluster, running);
  freezer_.tick(cluster, running);
  // The relay holds back the other clients of a node without a lease. Those of a TCP port could read old rows for ever.
  ticks_without_lease_ = !with_ports.empty() && lacks_lease(cluster) ? ticks_without_lease_ + 1 : 0;
  for (const Endpoint& endpoint : with_ports) {
    if (ticks_without_lease_ >= kTicksWithoutLeaseMax && kill_without_order(cluster, endpoint))
      log::info("stopped an endpoint with a TCP port, because the node has no lease", {{"endpoint", endpoint.name}});
  }
  if (++ticks_ % kTicksPerSweep == 0) remove_old_ended_assignments(cluster);
}

void delete_removed_endpoints(const state::Cluster& cluster) {
  std::error_code error, ignored;
  for (std::filesystem::directory_iterator it(removed_endpoints_dir(cluster), error), end; !error && it != end;
       it.increment(error))
    std::filesystem::remove_all(it->path(), ignored);
}

}  // namespace helium::control
