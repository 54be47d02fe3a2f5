#include "control/core/computes/frozen_endpoints.h"

#include "control/core/computes/assignments.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/registration.h"
#include "control/core/usage.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/daemons.h"
#include "node/endpoints/compute_messages.h"
#include "node/endpoints/old_primaries.h"

namespace helium::control {

Result<bool> thaw_endpoint(const state::Cluster& cluster, const Endpoint& endpoint) {
  HELIUM_TRY(check_quota(cluster, endpoint));
  HELIUM_ASSIGN(const std::string registration, build_registration(cluster, endpoint, {}));
  HELIUM_ASSIGN(const std::optional<Assignment> assignment, load_assignment(cluster, endpoint.name));
  if (!assignment || assignment->is_moving || assignment->timeline != to_string(endpoint.timeline)) {
    HELIUM_TRY(stop_frozen(cluster, {endpoint}));
    return false;
  }
  HELIUM_TRY(update_assignment(cluster, *assignment, [](Assignment& each) { each.is_running = true; }));
  const node::ComputeOrder order{.action = node::ComputeAction::kThaw,
                                 .name = endpoint.name,
                                 .start_number = assignment->last_start,
                                 .registration = registration};
  HELIUM_ASSIGN(const node::ComputeReply reply,
                send_compute_order(cluster, assignment->node, order, kComputeChangeTimeout));
  return reply.state == to_string(ComputeState::kRunning);
}

Status stop_frozen(const state::Cluster& cluster, std::vector<Endpoint> endpoints) {
  constexpr Timeout kTimeout = std::chrono::seconds(10);
  std::erase_if(endpoints, [&](const Endpoint& each) { return !is_frozen_on_its_node(cluster, each); });
  if (endpoints.empty() || stop_computes(cluster, endpoints, node::StopMode::kFast, kTimeout)) return {};
  return stop_computes(cluster, endpoints, node::StopMode::kImmediate, kTimeout);
}

Status stop_frozen_before_launch(const state::Cluster& cluster, const Endpoint& starting) {
  if (!cluster.config.compute_limits.enabled || starting.mode == EndpointMode::kStatic ||
      node::simulates_separate_machines())
    return {};
  HELIUM_ASSIGN(std::vector<Endpoint> others, endpoints_on(cluster, {starting.tenant, starting.timeline}));
  std::erase_if(others, [&](const Endpoint& each) { return each.name == starting.name || !each.is_primary(); });
  return stop_frozen(cluster, std::move(others));
}

}  // namespace helium::control
