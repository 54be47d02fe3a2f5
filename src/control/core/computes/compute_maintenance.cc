#include "control/core/computes/compute_maintenance.h"

#include <chrono>
#include <csignal>
#include <filesystem>
#include <utility>

#include "common/base/log.h"
#include "control/core/computes/saved_assignments.h"
#include "control/node/node_orders.h"

namespace helium::control {
namespace {

// No order is on its way for this long.
constexpr auto kEndedAssignmentLifetime = std::chrono::days(1);
constexpr uint64_t kTicksPerSweep = 600;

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
  for (const std::string& name : saved_assignment_names(cluster)) {
    if (!process::running_pid(cluster.endpoint_files(name).pid_file)) continue;
    // The storage nodes refuse the computes of a removed node.
    if (!node::check_not_removed(cluster)) process::signal_daemon(cluster.endpoint_files(name).pid_file, SIGINT);
    (void)update_compute_trust(cluster, name);
    const Result<SavedAssignment> saved = read_saved_assignment(cluster, name);
    HeartbeatWatch& watch = watches_[name] = before[name];
    // On its own node, the leader replaces a hung agent sooner.
    if (saved &&
        kill_if_hung(cluster, saved_endpoint(cluster, name, saved->registration), watch, agent_timeout() * 3 / 2))
      log::warn("killed an agent that did not respond", {{"endpoint", name}});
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
