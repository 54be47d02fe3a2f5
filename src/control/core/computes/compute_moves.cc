#include "control/core/computes/compute_moves.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "common/base/output.h"
#include "control/clients/placement/choice.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/remote_computes.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoints/endpoint_node.h"
#include "control/core/endpoints/endpoint_records.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/fence.h"
#include "control/core/endpoints/routes.h"
#include "control/core/endpoints/wake.h"
#include "control/core/units/local_limits.h"
#include "control/core/units/unit_meter.h"
#include "control/core/frozen/frozen_endpoints.h"

namespace helium::control {
namespace {

constexpr Timeout kDrainSessionsTimeout = std::chrono::seconds(10);
constexpr Timeout kDrainStopTimeout = std::chrono::seconds(20);

// Returns a start number that is higher than that of every order which may still be on its way to a node. The
// commit fails on a former leader, whose commands may still be running. The next leader's numbers are all higher.
Result<uint64_t> reserve_start_number(const state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_ASSIGN(const uint64_t last, last_start_number(cluster, endpoint.name));
  return commit_next_start_number(cluster, last);
}

// Like end_assignment(), but the assignment stays stored. Returns the start number of the order.
Result<uint64_t> revoke_from_node(const state::Cluster& cluster, const Endpoint& endpoint, bool removes_files) {
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  HELIUM_ASSIGN(const uint64_t number, reserve_start_number(cluster, endpoint));
  const ComputeOrder order{
      .action = ComputeAction::kEnd, .name = endpoint.name, .start_number = number, .removes_files = removes_files};
  const state::NodeId node = assignment ? assignment->node : node_of(cluster.config, endpoint);
  if (send_compute_order(cluster, node, order, kComputeChangeTimeout) || !assignment || !endpoint.is_primary() ||
      assignment->timeline != to_string(endpoint.timeline))
    return number;
  // The election of a primary that has taken the branch over was a fence already, and another one would stop it.
  const std::vector<RunningPrimary> others = conflicting_primaries(cluster, endpoint);
  if (std::ranges::count(others, ComputeState::kRunning, &RunningPrimary::state) > 0) return number;
  if (std::ranges::count(others, ComputeState::kStarting, &RunningPrimary::state) > 0)
    return fail(ErrorCode::kUnavailable, "another primary of the branch is starting", "Try again.");
  HELIUM_TRY(fence_timeline(cluster, {endpoint.tenant, endpoint.timeline}));
  return number;
}

// The old assignment ends first, so the endpoint never has two nodes that can commit, even if the new one never starts.
Status reassign(state::Cluster& cluster, Endpoint& endpoint, state::NodeId target, bool needs_start) {
  HELIUM_ASSIGN(const uint64_t last_launch, recorded_start_number(cluster, endpoint.name));
  uint64_t number = 0;
  if (last_launch != 0) {
    // The target may have files from an earlier assignment. Its response also shows that it can take the endpoint.
    HELIUM_ASSIGN(number, reserve_start_number(cluster, endpoint));
    HELIUM_TRY(send_compute_order(
        cluster, target,
        {.action = ComputeAction::kEnd, .name = endpoint.name, .start_number = number, .removes_files = true},
        kComputeChangeTimeout));
  }
  if (last_launch != 0 || is_local(cluster.config, endpoint)) {
    HELIUM_ASSIGN(number, revoke_from_node(cluster, endpoint, /*removes_files=*/true));
  }
  HELIUM_ASSIGN(const state::WorkLock record_lock, lock_assignment_record(cluster, endpoint.name));
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(endpoint.tenant));
  HELIUM_ASSIGN(endpoint, find_endpoint(cluster, endpoint.name));
  endpoint.node = target;
  HELIUM_TRY(stage_endpoint(cluster, endpoint));
  cluster.stage(assignment_document({.name = endpoint.name,
                                     .tenant = to_string(endpoint.tenant),
                                     .timeline = to_string(endpoint.timeline),
                                     .node = target,
                                     .first_start = number + 1,
                                     .last_start = number,
                                     .needs_start = needs_start}));
  HELIUM_TRY(cluster.store());
  publish_routes(cluster, {endpoint.tenant, endpoint.timeline});
  return {};
}

// Returns a node with which the endpoint works better than with others, or 0.
state::NodeId preferred_node(const state::Cluster& cluster, const Endpoint& endpoint, bool has_run) {
  // Agents reach an agent that has a TCP port only on their own node.
  for (const Endpoint& other : endpoints_on(cluster, {endpoint.tenant, endpoint.timeline})) {
    if (endpoint.mode == EndpointMode::kStandby && other.is_primary() && other.autostart &&
        (other.http_port != 0 || endpoint.http_port != 0))
      return node_of(cluster.config, other);
  }
  // The command that has created the endpoint has printed its address on this machine.
  return !has_run && endpoint.pg_port != 0 ? cluster.config.own_node : 0;
}

// Returns the best node for an endpoint that is not running, or 0. A new endpoint may stay on the node that it names.
Result<state::NodeId> choose_node(const state::Cluster& cluster, const ComputeNodeRecords& records,
                                  const Endpoint& endpoint, bool has_run, placement::Urgency urgency) {
  placement::ComputeView compute = view_compute(cluster, records, endpoint);
  if (!has_run) compute.node = 0;
  HELIUM_ASSIGN(const std::vector<placement::ComputeNodeView> nodes, view_compute_nodes(cluster, records));
  const auto preferred =
      std::ranges::find(nodes, preferred_node(cluster, endpoint, has_run), &placement::ComputeNodeView::id);
  if (preferred != nodes.end() && preferred->health.is_up() && !preferred->is_leaving() &&
      placement::is_compatible(*preferred, compute))
    return preferred->id;
  return placement::choose_compute_node(nodes, compute, urgency);
}

// Returns the node on which the endpoint should start now.
Result<state::NodeId> node_for_launch(const state::Cluster& cluster, const Endpoint& endpoint) {
  using enum placement::Urgency;
  const state::ClusterConfig& config = cluster.config;
  if (is_temporary(endpoint)) return config.own_node;
  const state::NodeId current = node_of(config, endpoint);
  const state::NodeConfig* const node = config.find_node(current);
  HELIUM_ASSIGN(const uint64_t last_launch, recorded_start_number(cluster, endpoint.name));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  ComputeNodeRecords records = load_compute_nodes(cluster);
  // After a major upgrade, the endpoint's node may lack the new version.
  const std::map<int, std::string>& builds = records[current].platforms;
  const bool is_usable = node != nullptr && node->has_role(state::NodeRole::kCompute) &&
                         (builds.empty() || builds.contains(endpoint.pg_version) || current == config.own_node);
  // Only the controller moves an endpoint that is running, because it applies the brakes.
  if (is_usable && assignment && (assignment->is_running || assignment->needs_start)) return current;
  const bool has_run = last_launch != 0 || assignment;
  const bool must_choose = !is_usable || !has_run || records[current].has_failed;
  const bool should_leave = is_usable && (node->status == state::NodeStatus::kDraining || records[current].is_stopping);
  if (!must_choose && (!should_leave || find_compute(cluster, endpoint))) return current;
  HELIUM_ASSIGN(const state::NodeId chosen,
                choose_node(cluster, records, endpoint, has_run, must_choose ? kAcceptsAny : kAcceptsHeldBack));
  if (chosen != 0) return chosen;
  // The stored list of builds may be from before an installation.
  if (node != nullptr && node->has_role(state::NodeRole::kCompute)) return current;
  return fail(ErrorCode::kUnavailable,
              fmt::format("no node with the role compute is up and has a matching PostgreSQL {}", endpoint.pg_version),
              "Run 'helium node list'.");
}

// Returns kNoCapacity if the endpoint does not run on the node, and the node cannot guarantee its minimum size.
Status check_node_capacity(const state::Cluster& cluster, state::NodeId node, const Endpoint& endpoint) {
  if (!cluster.config.compute_limits.enabled || is_temporary(endpoint)) return {};
  HELIUM_ASSIGN(const limits::MachineLoad load, measure_node(cluster, node));
  if (std::ranges::count(load.groups, endpoint.name, &limits::RunningGroup::endpoint) > 0) return {};
  const auto missing = load.missing_for(endpoint.name, endpoint.api_settings.min_units);
  return missing ? fail(no_capacity_error(*missing, endpoint.api_settings.min_units)) : Status();
}

// Returns `preferred`, unless that node is full or cannot limit endpoints. It then returns the best other node, or the
// error of `preferred` if there is none. It never returns `excluded`, which may be 0.
Result<state::NodeId> avoid_full_node(const state::Cluster& cluster, const Endpoint& endpoint, state::NodeId preferred,
                                      state::NodeId excluded, placement::Urgency urgency) {
  const Status fits = check_node_capacity(cluster, preferred, endpoint);
  // Only the controller decides that a node which does not respond has failed.
  if (fits || fits.error().code == ErrorCode::kUnavailable) return preferred;
  const ComputeNodeRecords records = load_compute_nodes(cluster);
  placement::ComputeView compute = view_compute(cluster, records, endpoint);
  // An endpoint that has run since before the limits were turned on has no cgroup.
  if (compute.node == preferred && find_compute(cluster, endpoint)) return preferred;
  compute.node = preferred;
  HELIUM_ASSIGN(std::vector<placement::ComputeNodeView> nodes, view_compute_nodes(cluster, records));
  while (const auto node = placement::choose_compute_node(nodes, compute, urgency)) {
    if (node != excluded && check_node_capacity(cluster, node, endpoint)) return node;
    std::erase_if(nodes, [&](const placement::ComputeNodeView& each) { return each.id == node; });
  }
  return fail(fits.error());
}

Result<state::WorkLock> lock_move(const state::Cluster& cluster, const std::string& name, Timeout timeout) {
  return state::WorkLock::acquire(cluster, "the move of endpoint " + name, timeout);
}

Status set_moving(state::Cluster& cluster, const Assignment& assignment, bool is_moving) {
  HELIUM_TRY(update_assignment(cluster, assignment, [&](Assignment& each) { each.is_moving = is_moving; }));
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(TenantId()));
  if (const Result<Endpoint> endpoint = find_endpoint(cluster, assignment.name))
    publish_routes(cluster, {endpoint->tenant, endpoint->timeline});
  return {};
}

// Holds new clients back, and gives the sessions time to end their transactions. The agent then suspends itself.
Status wait_for_sessions(state::Cluster& cluster, const Endpoint& endpoint, const Assignment& assignment) {
  (void)save_observed_catalog(cluster, endpoint);
  // If this process dies now, the controller starts the endpoint again.
  HELIUM_TRY(update_assignment(cluster, assignment, [](Assignment& each) { each.needs_start = true; }));
  HELIUM_TRY(set_moving(cluster, assignment, true));
  const auto deadline = std::chrono::steady_clock::now() + kDrainSessionsTimeout;
  while (compute_state(cluster, endpoint) == ComputeState::kRunning && std::chrono::steady_clock::now() < deadline) {
    (void)call_agent(cluster, endpoint, "POST", "/v1/sleep", "", std::chrono::seconds(5));
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
  }
  return {};
}

Status start_after_move(state::Cluster& cluster, const std::string& name) {
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, name));
  if (!assignment || !assignment->needs_start || assignment->is_moving) return {};
  const Status started = wake_endpoint(cluster, name, [&](const Endpoint&) -> Status {
    HELIUM_ASSIGN(const std::optional<Assignment> current, load_assignment(cluster, name));
    return current && current->needs_start ? Status() : fail(kNotAllowed, "the endpoint was stopped during its move");
  });
  const ErrorCode code = started ? ErrorCode::kInternal : started.error().code;
  if (!started && code != kNotAllowed && code != kBranchInUse && code != kObjectNotFound) return started;
  return update_assignment(cluster, *assignment, [](Assignment& each) { each.needs_start &= each.is_moving; });
}

Status change_node(state::Cluster& cluster, const placement::ComputeMove& move) {
  using enum placement::ComputeMove::Kind;
  HELIUM_ASSIGN(LaunchLock lock, lock_for_launch(cluster, move.endpoint));
  Endpoint& endpoint = lock.endpoint;
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, move.endpoint));
  if ((assignment ? assignment->node : node_of(cluster.config, endpoint)) != move.from) return {};
  if (move.kind == kRelease) return end_assignment(cluster, endpoint);
  bool needs_start = assignment && (assignment->is_running || assignment->needs_start);
  if (move.kind == kDrain) {
    needs_start = (assignment && assignment->needs_start) || find_compute(cluster, endpoint);
    HELIUM_TRY(reserve_start_number(cluster, endpoint));  // A former leader must not stop the compute.
    // If these steps fail, reassign() kills or fences the compute.
    if (const ComputeState state = compute_state(cluster, endpoint); state != ComputeState::kStopping && assignment)
      (void)send_compute_order(
          cluster, move.from,
          {.action = ComputeAction::kStop, .name = endpoint.name, .start_number = assignment->last_start});
    (void)wait_for_compute_exit(cluster, endpoint, kDrainStopTimeout);
    (void)save_observed_catalog(cluster, endpoint);
    (void)import_system_settings(cluster, endpoint);
  }
  return reassign(cluster, endpoint, move.to, needs_start);
}

Status drain_endpoint(state::Cluster& cluster, const Endpoint& endpoint, placement::ComputeMove move) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_move(cluster, endpoint.name, state::kWorkLockTimeout));
  HELIUM_TRY(stop_frozen(cluster, {endpoint}));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (!assignment || assignment->node != move.from || !find_compute(cluster, endpoint))
    return change_node(cluster, move);
  // Interrupt no client for a target that is full or does not respond.
  HELIUM_ASSIGN(move.to, avoid_full_node(cluster, endpoint, move.to, move.from, placement::Urgency::kAcceptsHeldBack));
  HELIUM_TRY(send_compute_order(cluster, move.to, {.action = ComputeAction::kFind, .name = endpoint.name}));
  Status moved = wait_for_sessions(cluster, endpoint, *assignment);
  if (moved) moved = change_node(cluster, move);
  if (!moved) (void)set_moving(cluster, *assignment, false);  // If this fails too, the controller repeats it.
  return moved;
}

}  // namespace

Status end_assignment(const state::Cluster& cluster, const Endpoint& endpoint, bool removes_files) {
  HELIUM_ASSIGN(const state::WorkLock timeline_lock, state::lock_timeline(cluster, endpoint.timeline));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (!assignment && !removes_files) return {};
  HELIUM_TRY(revoke_from_node(cluster, endpoint, removes_files));
  if (!assignment) return {};
  HELIUM_ASSIGN(const state::WorkLock record_lock, lock_assignment_record(cluster, endpoint.name));
  HELIUM_TRY(cluster.state().put({{kAssignmentKind, endpoint.name}}));
  if (!assignment->is_moving) return {};
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  publish_routes(cluster, {endpoint.tenant, endpoint.timeline});
  return {};
}

Status forbid_wakes_by_node(const state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, endpoint.timeline));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (!assignment) return {};
  const ComputeOrder order{.action = ComputeAction::kEnd,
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

Status place_endpoint(state::Cluster& cluster, Endpoint& endpoint) {
  HELIUM_TRY(end_assignment_of_old_timeline(cluster, endpoint.name));
  HELIUM_ASSIGN(const state::NodeId preferred, node_for_launch(cluster, endpoint));
  HELIUM_ASSIGN(const state::NodeId target,
                avoid_full_node(cluster, endpoint, preferred, /*excluded=*/0, placement::Urgency::kAcceptsAny));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (target != node_of(cluster.config, endpoint)) {
    const bool continues_failover = target != preferred && assignment && assignment->needs_start;
    return reassign(cluster, endpoint, target, /*needs_start=*/continues_failover);
  }
  // An endpoint that names no node changes its node when the first control node is replaced.
  return assignment && assignment->node != target ? end_assignment(cluster, endpoint) : Status();
}

state::NodeId node_for_new_endpoint(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (is_temporary(endpoint)) return cluster.config.own_node;
  const ComputeNodeRecords records = load_compute_nodes(cluster);
  return choose_node(cluster, records, endpoint, /*has_run=*/false, placement::Urgency::kAcceptsAny).value_or(0);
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

Status stop_remote_computes(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints, node::StopMode mode,
                            Timeout timeout) {
  std::vector<Result<pid_t>> agents;
  for (const Endpoint& endpoint : endpoints) agents.push_back(signal_remote_compute(cluster, endpoint, mode));
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  Status first_error;
  for (size_t i = 0; i < endpoints.size(); ++i) {
    if (agents[i] == 0) {
      (void)record_stop(cluster, endpoints[i]);  // The controller repeats it, here and below.
      continue;
    }
    const auto remaining = std::chrono::duration_cast<Timeout>(deadline - std::chrono::steady_clock::now());
    Status stopped = agents[i] ? wait_for_remote_exit(cluster, endpoints[i], *agents[i],
                                                      std::max(remaining, timeout / 4), mode == node::StopMode::kFast)
                               : fail(agents[i].error());
    if (stopped) (void)record_stop(cluster, endpoints[i]);
    if (!stopped && stopped.error().code == ErrorCode::kUnavailable) stopped = end_assignment(cluster, endpoints[i]);
    if (stopped) print_line("endpoint {} stopped", endpoints[i].name);
    keep_first_error(first_error, stopped);
  }
  return first_error;
}

Status perform_compute_move(state::Cluster& cluster, const placement::ComputeMove& planned) {
  using enum placement::ComputeMove::Kind;
  placement::ComputeMove move = planned;
  // With limits, planned moves run one at a time. Otherwise several endpoints could stop for the same free capacity.
  std::optional<state::WorkLock> one_at_a_time;
  if (move.kind == kDrain && cluster.config.compute_limits.enabled) {
    HELIUM_ASSIGN(state::WorkLock lock, state::WorkLock::acquire(cluster, "the planned moves of endpoints"));
    one_at_a_time.emplace(std::move(lock));
  }
  if (move.kind != kStart) {
    HELIUM_ASSIGN(const Endpoint endpoint, find_endpoint(cluster, move.endpoint));
    // Without a majority, the endpoint could neither be fenced nor start again.
    if (endpoint.is_primary())
      HELIUM_TRY(clients::check_member_majority(cluster, {endpoint.tenant, endpoint.timeline}));
    if (move.kind == kFailOver) {
      HELIUM_ASSIGN(move.to, avoid_full_node(cluster, endpoint, move.to, move.from, placement::Urgency::kAcceptsAny));
    }
    HELIUM_TRY(move.kind == kDrain ? drain_endpoint(cluster, endpoint, move) : change_node(cluster, move));
  }
  return start_after_move(cluster, move.endpoint);
}

Status move_endpoint(state::Cluster& cluster, const std::string& name, state::NodeId target) {
  using enum placement::ComputeMove::Kind;
  HELIUM_ASSIGN(const Endpoint endpoint, load_endpoint(cluster, name));
  const ComputeNodeRecords records = load_compute_nodes(cluster);
  const placement::ComputeView compute = view_compute(cluster, records, endpoint);
  if (compute.node == target) return {};
  HELIUM_ASSIGN(const std::vector<placement::ComputeNodeView> nodes, view_compute_nodes(cluster, records));
  const auto node = std::ranges::find(nodes, target, &placement::ComputeNodeView::id);
  const auto refuse = [&](const std::string& reason) {
    return fail(ErrorCode::kInvalid, fmt::format("cannot move endpoint '{}', because {}", name, reason),
                "Run 'helium node list'.");
  };
  if (compute.is_temporary) return refuse("temporary endpoints run on the leader's node");
  if (node == nodes.end() || !node->has_compute_role) return refuse("that node does not have the role compute");
  if (!node->health.is_up()) return refuse("that node is not up");
  if (node->is_leaving()) return refuse("that node is draining or about to stop");
  if (!node->platforms.contains(compute.pg_version))
    return refuse(fmt::format("that node does not have PostgreSQL {}", compute.pg_version));
  if (!placement::is_compatible(*node, compute))
    return refuse(fmt::format("its indexes need '{}', and that node has '{}'", compute.platform,
                              node->platforms.at(compute.pg_version)));
  HELIUM_TRY(check_node_capacity(cluster, target, endpoint));
  return perform_compute_move(cluster,
                              {is_on_down_node(cluster, endpoint) ? kFailOver : kDrain, name, compute.node, target});
}

Status end_abandoned_move(state::Cluster& cluster, const Assignment& assignment) {
  const Result<state::WorkLock> lock = lock_move(cluster, assignment.name, Timeout(0));
  return lock ? set_moving(cluster, assignment, false) : Status();
}

}  // namespace helium::control
