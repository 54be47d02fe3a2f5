#include "control/core/computes/compute_stop.h"

#include <fmt/format.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>

#include "common/base/output.h"
#include "common/io/durable_file.h"
#include "common/state/error_codes.h"
#include "common/wire/proxy_link.h"
#include "common/wire/unclean_stop.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoints/fence.h"
#include "control/core/endpoints/routes.h"
#include "control/core/endpoints/system_settings.h"
#include "control/store/endpoint_records.h"
#include "node/endpoints/compute_messages.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/hung_agents.h"
#include "node/endpoints/local_limits.h"
#include "node/endpoints/saved_assignments.h"
#include "control/core/computes/replaced_primaries.h"

namespace helium::control {

namespace fs = std::filesystem;

Status end_assignment(const state::Cluster& cluster, const Endpoint& endpoint, bool removes_files) {
  HELIUM_ASSIGN(const state::WorkLock timeline_lock, state::lock_timeline(cluster, endpoint.timeline));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (!assignment && !removes_files) return {};
  HELIUM_TRY(revoke_from_node(assignment_host(cluster, endpoint), removes_files));
  if (!assignment) return {};
  HELIUM_ASSIGN(const state::WorkLock record_lock, lock_assignment_record(cluster, endpoint.name));
  const std::vector<state::Document> removal{{kAssignmentKind, endpoint.name}};
  if (const Status stored = cluster.state().put(removal); !stored) {
    if (stored.error().code != ErrorCode::kNoSpace) return stored;
    node::delete_removed_endpoints(cluster);
    HELIUM_TRY(cluster.state().put(removal));
  }
  if (!assignment->is_moving) return {};
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  publish_routes(cluster, {endpoint.tenant, endpoint.timeline});
  return {};
}

Status forbid_wakes_by_node(const state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, endpoint.timeline));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (!assignment) return {};
  const node::ComputeOrder order{.action = node::ComputeAction::kEnd,
                                 .name = endpoint.name,
                                 .start_number = assignment->last_start,
                                 .retains_roles = true};
  return send_compute_order(cluster, assignment->node, order, kComputeChangeTimeout)
             ? Status()
             : end_assignment(cluster, endpoint);
}

Status end_assignment_of_old_timeline(const state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(const Endpoint endpoint, find_endpoint(cluster, name));
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, endpoint.timeline));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, name));
  return assignment && assignment->timeline != to_string(endpoint.timeline) ? end_assignment(cluster, endpoint)
                                                                            : Status();
}

Status record_stop(const state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, endpoint.timeline, Timeout(0)));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (!assignment || !assignment->is_running) return {};
  HELIUM_ASSIGN(const pid_t pid, query_remote_pid(cluster, endpoint.name));
  if (pid != 0 && !is_frozen_on_its_node(cluster, endpoint)) return {};
  HELIUM_TRY(import_system_settings(cluster, endpoint));
  return update_assignment(cluster, *assignment, [](Assignment& each) { each.is_running = false; });
}

AssignmentHost assignment_host(const state::Cluster& cluster, const Endpoint& endpoint) {
  AssignmentHost host{endpoint.name, node_of(cluster.config, endpoint)};
  host.load = [&] { return load_assignment(cluster, endpoint.name); };
  host.reserve_start_number = [&]() -> Result<uint64_t> {
    HELIUM_ASSIGN(const uint64_t last, last_start_number(cluster, endpoint.name));
    return commit_next_start_number(cluster, last);
  };
  host.send = [&](state::NodeId node, const node::ComputeOrder& order) -> Status {
    HELIUM_TRY(send_compute_order(cluster, node, order, kComputeChangeTimeout));
    return {};
  };
  host.fence = [&](const Assignment& assignment) -> Status {
    if (!endpoint.is_primary()) return {};
    if (cluster.config.nodes.size() > 1) HELIUM_TRY(record_replaced_primary(cluster, endpoint, assignment.node));
    if (assignment.timeline != to_string(endpoint.timeline)) return {};
    // The election of a primary that has taken the branch over was a fence already, and another one would stop it.
    HELIUM_ASSIGN(const std::vector<RunningPrimary> others, conflicting_primaries(cluster, endpoint));
    if (std::ranges::count(others, ComputeState::kRunning, &RunningPrimary::state) > 0) return {};
    if (std::ranges::count(others, ComputeState::kStarting, &RunningPrimary::state) > 0)
      return fail(ErrorCode::kUnavailable, "another primary of the branch is starting", "Try again.");
    return fence_timeline(cluster, {endpoint.tenant, endpoint.timeline});
  };
  return host;
}

Status drop_stale_role_caches(const state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {endpoint.tenant, endpoint.timeline}));
  for (const Endpoint& other : endpoints) {
    const fs::path dir = cluster.endpoint_files(other.name).dir;
    if (!other.conflicts_with(endpoint)) continue;
    if (::unlink((dir / wire::kRolesCopy).c_str()) == 0) (void)sync_dir(dir);
    // Its node must not wake it either. If that cannot be ensured, this endpoint's election still fences it.
    if (!find_compute(cluster, other)) (void)end_assignment(cluster, other);
  }
  return {};
}

Status check_stopped_cleanly(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints) {
  constexpr size_t kReasonBytesMax = 256;
  std::string message;
  for (const Endpoint& endpoint : endpoints) {
    const Result<node::ComputeReply> read =
        fetch_endpoint_file(cluster, endpoint, wire::kUncleanStopFile, kReasonBytesMax);
    if (!read && read.error().code != ErrorCode::kUnavailable) continue;
    std::string reason = read ? read->data : read.error().message;
    std::erase_if(reason, [](char c) { return c < ' ' || c > '~'; });
    if (reason.empty()) reason = "its log has the reason";
    message += fmt::format("endpoint {} did not stop cleanly ({}); ", endpoint.name, reason);
  }
  if (message.empty()) return {};
  return fail(kUncleanStop, message + "unlogged tables will be empty, but no commits to other tables are lost");
}

Status stop_computes(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints, node::StopMode mode,
                     Timeout timeout) {
  std::vector<Result<pid_t>> agents;
  for (const Endpoint& endpoint : endpoints) agents.push_back(signal_compute(cluster, endpoint, mode));
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  const auto wait_for_exit = [&](const Endpoint& endpoint, const Result<pid_t>& agent) -> Status {
    HELIUM_TRY(agent);
    const auto remaining = std::chrono::duration_cast<Timeout>(deadline - std::chrono::steady_clock::now());
    HELIUM_ASSIGN(const bool has_exited, wait_for_signaled_exit(cluster, endpoint, *agent, remaining,
                                                                mode == node::StopMode::kFast ? timeout : Timeout(0)));
    if (has_exited) return {};
    return fail(ErrorCode::kTimeout,
                fmt::format("endpoint {} did not stop within {} s", endpoint.name, timeout.count() / 1000),
                mode != node::StopMode::kFast
                    ? "Run the command again, and check 'helium logs'."
                    : "A fast stop needs a majority of the safekeepers. Stop it with '-m immediate', which loses no "
                      "acknowledged commit.");
  };
  Status first_error;
  bool has_stopped_any = false;
  for (size_t i = 0; i < endpoints.size(); ++i) {
    const Endpoint& endpoint = endpoints[i];
    Status stopped = agents[i] == 0 ? Status() : wait_for_exit(endpoint, agents[i]);
    // For another node, compute_state() relies on the record of the stop. The controller repeats both calls.
    if (stopped && !is_local(cluster.config, endpoint))
      (void)record_stop(cluster, endpoint);
    else if (stopped && agents[i] != 0)
      (void)import_system_settings(cluster, endpoint);
    if (agents[i] == 0) continue;
    if (!stopped && stopped.error().code == ErrorCode::kUnavailable) stopped = end_assignment(cluster, endpoint);
    if (stopped) print_line("endpoint {} stopped", endpoint.name);
    has_stopped_any |= stopped.has_value();
    keep_first_error(first_error, stopped);
  }
  if (has_stopped_any) node::update_limits(cluster, {});
  return first_error;
}

}  // namespace helium::control
