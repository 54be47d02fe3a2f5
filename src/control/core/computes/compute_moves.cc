#include "control/core/computes/compute_moves.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "common/state/endpoint.h"
#include "common/state/error_codes.h"
#include "control/clients/placement/choice.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/frozen_endpoints.h"
#include "control/core/computes/node_calls.h"
#include "control/core/computes/node_choice.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/routes.h"
#include "control/core/endpoints/system_settings.h"
#include "control/core/endpoints/wake.h"
#include "control/store/endpoint_records.h"
#include "node/endpoints/compute_messages.h"

namespace helium::control {
namespace {

constexpr Timeout kDrainSessionsTimeout = std::chrono::seconds(10);
constexpr Timeout kDrainStopTimeout = std::chrono::seconds(20);
constexpr Timeout kNodeRecordTimeout = std::chrono::seconds(10);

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

// Waits until the controller has stored the health and the PostgreSQL builds of a compute node. That takes about a
// second after the node has joined. Returns the latest records, also after the timeout.
ComputeNodeRecords wait_for_node_record(const state::Cluster& cluster, state::NodeId id) {
  const state::NodeConfig* const node = cluster.config.find_node(id);
  const bool is_compute = node != nullptr && node->has_role(state::NodeRole::kCompute);
  const auto deadline = std::chrono::steady_clock::now() + kNodeRecordTimeout;
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
    const ComputeNodeRecords records = load_compute_nodes(cluster);
    const ComputeNodeRecord record = records.contains(id) ? records.at(id) : ComputeNodeRecord();
    const bool is_known = record.is_down || (record.is_up && !record.platforms.empty());
    if (!is_compute || is_known || std::chrono::steady_clock::now() > deadline) return records;
  }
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
    // A former leader must not stop the compute.
    HELIUM_TRY(assignment_host(cluster, endpoint).reserve_start_number());
    // If these steps fail, reassign() kills or fences the compute.
    if (const ComputeState state = compute_state(cluster, endpoint); state != ComputeState::kStopping && assignment)
      (void)send_compute_order(
          cluster, move.from,
          {.action = node::ComputeAction::kStop, .name = endpoint.name, .start_number = assignment->last_start});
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
  HELIUM_TRY(send_compute_order(cluster, move.to, {.action = node::ComputeAction::kFind, .name = endpoint.name}));
  Status moved = wait_for_sessions(cluster, endpoint, *assignment);
  if (moved) moved = change_node(cluster, move);
  if (!moved) (void)set_moving(cluster, *assignment, false);  // If this fails too, the controller repeats it.
  return moved;
}

}  // namespace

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
  const ComputeNodeRecords records = wait_for_node_record(cluster, target);
  HELIUM_ASSIGN(const Endpoint endpoint, load_endpoint(cluster, name));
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
