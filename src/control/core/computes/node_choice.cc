#include "control/core/computes/node_choice.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "common/state/config.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/routes.h"
#include "control/core/units/unit_meter.h"
#include "control/store/endpoint_records.h"
#include "node/endpoints/local_limits.h"

namespace helium::control {
namespace {

// Returns a node with which the endpoint works better than with others, or 0.
state::NodeId preferred_node(const state::Cluster& cluster, const Endpoint& endpoint, bool has_run) {
  // Agents reach an agent that has a TCP port only on their own node.
  // This is only a preference, so a failed read is ignored.
  for (const Endpoint& other :
       endpoints_on(cluster, {endpoint.tenant, endpoint.timeline}).value_or(std::vector<Endpoint>())) {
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

}  // namespace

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

Status reassign(state::Cluster& cluster, Endpoint& endpoint, state::NodeId target, bool needs_start) {
  HELIUM_ASSIGN(const uint64_t last_launch, recorded_start_number(cluster, endpoint.name));
  HELIUM_ASSIGN(Assignment moved, prepare_move(assignment_host(cluster, endpoint),
                                               {.name = endpoint.name, .node = target, .needs_start = needs_start},
                                               last_launch != 0, cluster.config.own_node));
  HELIUM_ASSIGN(const state::WorkLock record_lock, lock_assignment_record(cluster, endpoint.name));
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(endpoint.tenant));
  HELIUM_ASSIGN(endpoint, find_endpoint(cluster, endpoint.name));
  endpoint.node = target;
  HELIUM_TRY(stage_endpoint(cluster, endpoint));
  moved.tenant = to_string(endpoint.tenant);
  moved.timeline = to_string(endpoint.timeline);
  cluster.stage(assignment_document(moved));
  HELIUM_TRY(cluster.store());
  publish_routes(cluster, {endpoint.tenant, endpoint.timeline});
  return {};
}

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

Status check_node_capacity(const state::Cluster& cluster, state::NodeId node, const Endpoint& endpoint) {
  if (!cluster.config.compute_limits.enabled || is_temporary(endpoint)) return {};
  HELIUM_ASSIGN(const limits::MachineLoad load, measure_node(cluster, node));
  if (std::ranges::count(load.groups, endpoint.name, &limits::RunningGroup::endpoint) > 0) return {};
  const auto missing = load.missing_for(endpoint.name, endpoint.api_settings.min_units);
  return missing ? fail(node::no_capacity_error(*missing, endpoint.api_settings.min_units)) : Status();
}

}  // namespace helium::control
