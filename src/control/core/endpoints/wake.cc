#include "control/core/endpoints/wake.h"

#include <fmt/format.h>

#include <algorithm>
#include <thread>

#include "common/state/endpoint.h"
#include "control/core/branch_rules.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/node_calls.h"
#include "control/core/operations/named_lock.h"
#include "control/core/operations/operation_store.h"
#include "control/core/storage_errors.h"
#include "control/store/endpoint_records.h"
#include "control/core/endpoints/wake_failures.h"

namespace helium::control {
namespace {

constexpr Timeout kWakeTimeout = std::chrono::seconds(25);

// A stop first stores its operation, and then waits for the launches in progress. So either this check finds the
// operation, or the stop finds the agent.
Status check_not_stopped_since(const state::Cluster& cluster, const Endpoint& endpoint, const Operation& cause) {
  constexpr int64_t kOperationsChecked = 100;
  HELIUM_ASSIGN(const std::vector<state::Document> newest_first,
                cluster.state().list(kOperationKind, to_string(cause.tenant), kOperationsChecked));
  const auto stops_it = [&](const Step& step) {
    return step.kind == StepKind::kSuspend && step.endpoint == endpoint.name;
  };
  for (const state::Document& document : newest_first) {
    if (document.id == cause.id) return {};
    HELIUM_ASSIGN(const Operation later, decode_operation(document.body));
    if (std::ranges::any_of(later.steps, stops_it)) break;
  }
  return fail(kNotAllowed, fmt::format("later operations have canceled the start of endpoint '{}'", endpoint.name));
}

}  // namespace

Status wake_endpoint(state::Cluster& cluster, const std::string& name, const LaunchCondition& condition) {
  const NamedLock named_lock("start " + name, kWakeTimeout);
  if (!named_lock) return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to start", name));
  // Clients wait for a planned move, which takes some seconds.
  const auto deadline = std::chrono::steady_clock::now() + kWakeTimeout;
  while (is_being_moved(cluster, name) && std::chrono::steady_clock::now() < deadline)
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const Endpoint endpoint, find_endpoint(cluster, name));
  HELIUM_TRY(check_may_start(cluster, endpoint));
  const bool is_catalog_pending = awaits_catalog(cluster, endpoint);
  if (is_catalog_pending && !endpoint.is_primary()) {
    HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, {endpoint.tenant, endpoint.timeline}));
    const Endpoint* primary = primary_among(endpoints, endpoint.timeline);
    if (primary == nullptr)
      return fail(kNotAllowed, "a read replica cannot start until this branch has had a read-write endpoint",
                  "Create one, then connect again.");
    HELIUM_TRY(wake_endpoint(cluster, primary->name, condition));
  }
  const ComputeState state = compute_state(cluster, endpoint);
  // A temporary endpoint of an earlier leader has to start again on this node.
  const bool is_in_place = !is_temporary(endpoint) || is_local(cluster.config, endpoint);
  if (state == ComputeState::kRunning && !is_catalog_pending && is_in_place) return {};
  const bool is_exiting = state == ComputeState::kStopping || state == ComputeState::kFailed;
  if (is_exiting && !wait_for_compute_exit(cluster, endpoint, kWakeTimeout))
    return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to stop", name));
  const auto start = [&] {
    const auto began = std::chrono::steady_clock::now();
    Status result = start_one_endpoint(cluster, name, IfBranchInUse::kRefuse, {}, condition);
    record_start(node_of(cluster.config, endpoint), name, began, result);
    return result;
  };
  Status started = start();
  // Retry once if the agent died during the start. It may have been killed while starting, or it may have been a hung
  // agent that was mistaken for a starting one and then killed.
  if (!started && started.error().code == ErrorCode::kInternal) started = start();
  if (!is_temporary(endpoint) &&
      (started || (started.error().code != kNotAllowed && started.error().code != kBranchInUse)))
    record_wake(cluster, endpoint, started.has_value());
  return diagnose_outage(cluster.config, endpoint.tenant, std::move(started));
}

Status wake_unless_stopped_since(state::Cluster& cluster, const std::string& name, const Operation& cause) {
  return wake_endpoint(cluster, name,
                       [&](const Endpoint& endpoint) { return check_not_stopped_since(cluster, endpoint, cause); });
}

}  // namespace helium::control
