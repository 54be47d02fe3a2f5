#include "control/core/endpoints/wake.h"

#include <fmt/format.h>

#include "control/core/catalog/catalog.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/operations/named_lock.h"
#include "control/core/storage_errors.h"
#include "control/core/usage.h"

namespace helium::control {
namespace {

constexpr Timeout kWakeTimeout = std::chrono::seconds(25);

}  // namespace

Status wake_endpoint(state::Cluster& cluster, const std::string& name) {
  const NamedLock named_lock("start " + name, kWakeTimeout);
  if (!named_lock) return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to start", name));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const Endpoint endpoint, find_endpoint(cluster, name));
  HELIUM_TRY(check_may_start(cluster, endpoint));
  const bool is_catalog_pending = awaits_catalog(cluster, endpoint);
  if (is_catalog_pending && !endpoint.is_primary()) {
    const std::vector<Endpoint> endpoints = endpoints_on(cluster, {endpoint.tenant, endpoint.timeline});
    const Endpoint* primary = primary_among(endpoints, endpoint.timeline);
    if (primary == nullptr)
      return fail(kNotAllowed, "a read replica cannot start until this branch has had a read-write endpoint",
                  "Create one, then connect again.");
    HELIUM_TRY(wake_endpoint(cluster, primary->name));
  }
  const ComputeState state = compute_state(cluster, endpoint);
  if (state == ComputeState::kRunning && !is_catalog_pending) return {};
  HELIUM_TRY(diagnose_outage(cluster.config, endpoint.tenant, check_quota(cluster, endpoint)));
  const bool is_exiting = state == ComputeState::kStopping || state == ComputeState::kFailed;
  if (is_exiting && !process::wait_until_stopped(cluster.endpoint_files(name).pid_file, kWakeTimeout))
    return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to stop", name));
  Status started = start_one_endpoint(cluster, name, IfBranchInUse::kRefuse);
  // Retry once if the agent died during the start. It may have been killed while starting, or it may have been a hung
  // agent that was mistaken for a starting one and then killed.
  if (!started && started.error().code == ErrorCode::kInternal)
    started = start_one_endpoint(cluster, name, IfBranchInUse::kRefuse);
  return diagnose_outage(cluster.config, endpoint.tenant, std::move(started));
}

}  // namespace helium::control
