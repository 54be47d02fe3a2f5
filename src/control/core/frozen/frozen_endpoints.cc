#include "control/core/frozen/frozen_endpoints.h"

#include "control/core/computes/remote_computes.h"
#include "control/core/endpoints/endpoint_node.h"
#include "control/core/endpoints/old_primaries.h"
#include "control/core/frozen/freezer.h"
#include "control/core/frozen/frozen_records.h"
#include "control/core/usage.h"

namespace helium::control {

bool is_frozen_on_its_node(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (is_local(cluster.config, endpoint)) return is_paused(cluster, endpoint.name);
  // Without the limits, a node stops its frozen endpoints within a second.
  return cluster.config.compute_limits.enabled && remote_compute_state(cluster, endpoint).second == kFrozenState;
}

Result<bool> thaw_endpoint(const state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_TRY(check_quota(cluster, endpoint));
  HELIUM_ASSIGN(const std::string registration, build_registration(cluster, endpoint, {}));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (!assignment || assignment->is_moving || assignment->timeline != to_string(endpoint.timeline)) {
    HELIUM_TRY(stop_frozen(cluster, {endpoint}));
    return false;
  }
  HELIUM_TRY(update_assignment(cluster, *assignment, [](Assignment& each) { each.is_running = true; }));
  const ComputeOrder order{.action = ComputeAction::kThaw,
                           .name = endpoint.name,
                           .start_number = assignment->last_start,
                           .registration = registration};
  HELIUM_ASSIGN(const ComputeReply reply, send_compute_order(cluster, assignment->node, order, kComputeChangeTimeout));
  return reply.state == to_string(ComputeState::kRunning);
}

Status stop_frozen(const state::Cluster& cluster, std::vector<Endpoint> endpoints) {
  constexpr Timeout kTimeout = std::chrono::seconds(10);
  std::erase_if(endpoints, [&](const Endpoint& each) { return !is_frozen_on_its_node(cluster, each); });
  if (endpoints.empty() || stop_computes(cluster, endpoints, node::StopMode::kFast, kTimeout)) return {};
  return stop_computes(cluster, endpoints, node::StopMode::kImmediate, kTimeout);
}

Status stop_frozen_before_launch(const state::Cluster& cluster, const Endpoint& starting) {
  if (!cluster.config.compute_limits.enabled || starting.mode == EndpointMode::kStatic || simulates_separate_machines())
    return {};
  std::vector<Endpoint> others = endpoints_on(cluster, {starting.tenant, starting.timeline});
  std::erase_if(others, [&](const Endpoint& each) { return each.name == starting.name || !each.is_primary(); });
  return stop_frozen(cluster, std::move(others));
}

}  // namespace helium::control
