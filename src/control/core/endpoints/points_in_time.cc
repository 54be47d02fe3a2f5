#include "control/core/endpoints/points_in_time.h"

#include "common/state/config.h"
#include "common/state/error_codes.h"
#include "control/clients/storage_api.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/registration.h"
#include "control/core/endpoints/wake.h"
#include "control/core/operations/named_lock.h"
#include "control/core/quotas.h"
#include "control/core/storage_errors.h"
#include "control/store/endpoint_records.h"
#include "control/core/endpoints/adopted_copies.h"

namespace helium::control {
namespace {

// Every read of a followed branch is at a new LSN, so idle endpoints would soon reach the project's limit.
constexpr int64_t kFollowedPointIdleSeconds = 10;

std::string point_name(const state::TimelineConfig& branch, Lsn lsn) {
  return fmt::format("past-{}-{:x}", to_string(branch.id), lsn.bytes());
}

// Moves a point at the very start of an untrusted copy forward, to where its first primary has removed the parent's
// passwords and secrets. No client was admitted before that, so the tables have the same rows at both points.
Result<clients::BranchPoint> skip_inherited_secrets(const state::Cluster& cluster, const TenantId& tenant,
                                                    const state::TimelineConfig& branch,
                                                    const clients::BranchPoint& point) {
  HELIUM_ASSIGN(const Catalog catalog, load_catalog(cluster, branch.id));
  if (catalog.clears_secrets)
    return fail(kNotAllowed, "this state cannot be read, because no read-write endpoint had run on the branch by then",
                "Create one, or choose a later point in time.");
  if (point.lsn.bytes() >= catalog.secrets_cleared_lsn) return point;
  return clients::choose_branch_point(cluster.config, tenant, branch,
                                      {to_string(Lsn(catalog.secrets_cleared_lsn)), ""});
}

// Starts the branch's primary if it has yet to remove the parent's secrets.
Status wake_to_clear_secrets(state::Cluster& cluster, const std::string& branch_id) {
  const Result<TenantTimelineId> id = cluster.state().find_branch(branch_id);
  if (!id) return {};
  HELIUM_ASSIGN(const Catalog catalog, load_catalog(cluster, id->timeline));
  if (!catalog.clears_secrets) return {};
  HELIUM_ASSIGN(const std::vector<Endpoint> endpoints, endpoints_on(cluster, *id));
  const Endpoint* primary = primary_among(endpoints, id->timeline);
  return primary != nullptr ? wake_endpoint(cluster, primary->name) : Status();
}

// Takes a lease that protects the point in time from garbage collection, and returns the endpoint that reads at it.
// Rejects a point before the start of the branch, because access to a branch does not grant access to its parent's
// history. The checks come first, because a lease costs the pageserver an upload to the object store.
Result<Endpoint> describe_point(const state::Cluster& cluster, const TenantId& tenant,
                                const state::TimelineConfig& current, const clients::PointInTime& moment) {
  HELIUM_ASSIGN(const clients::BranchPoint requested,
                clients::choose_branch_point(cluster.config, tenant, current, moment));
  const state::TimelineConfig& branch = *cluster.config.find_timeline({tenant, requested.ancestor_id});
  // Only an explicit LSN is checked against the start of the branch. A timestamp may validly resolve to the last commit
  // before the branch point, and the pageserver itself rejects earlier timestamps.
  if (moment.time.empty() && requested.lsn < branch.start_lsn) {
    return fail(kInvalidRequest,
                fmt::format("the requested LSN is before the start of this branch at {}", to_string(branch.start_lsn)),
                "Use the parent branch to read earlier data.");
  }
  HELIUM_ASSIGN(const clients::BranchPoint allowed, skip_inherited_secrets(cluster, tenant, branch, requested));
  if (!find_endpoint(cluster, point_name(branch, allowed.lsn))) HELIUM_TRY(check_point_limit(cluster, tenant));
  HELIUM_ASSIGN(const clients::LeasedPoint point, clients::lease_point(cluster.config, tenant, branch, allowed));
  Endpoint endpoint{.name = point_name(branch, point.renewal_lsn), .tenant = tenant};
  endpoint.set_branch(branch);
  endpoint.mode = EndpointMode::kStatic;
  endpoint.lsn = point.renewal_lsn;
  endpoint.has_fixed_ports = false;
  endpoint.is_point_in_time = true;
  endpoint.api_settings.suspend_timeout_seconds =
      current.branch.has_source ? kFollowedPointIdleSeconds : kPointIdleSeconds;
  return endpoint;
}

Result<Endpoint> find_point(const state::Cluster& cluster, const std::string& branch_id,
                            const clients::PointInTime& moment) {
  const TenantTimelineId id = cluster.state().find_branch(branch_id).value_or(TenantTimelineId());
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  if (timeline == nullptr || timeline->branch.id != branch_id || !timeline->branch.is_listed())
    return fail(kObjectNotFound, "branch not found");
  Result<Endpoint> point = describe_point(cluster, id.tenant, *timeline, moment);
  if (!point) return fail(branch_point_error(cluster.config, id.tenant, point.error()));
  return point;
}

Status register_point(state::Cluster& cluster, Endpoint endpoint) {
  HELIUM_ASSIGN(const state::ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load(endpoint.tenant));
  if (find_endpoint(cluster, endpoint.name)) return {};
  HELIUM_TRY(check_may_start(cluster, endpoint));
  HELIUM_TRY(check_point_limit(cluster, endpoint.tenant));
  return store_endpoint(cluster, endpoint, cluster.identity());
}

}  // namespace

Result<std::string> wake_point_in_time(state::Cluster& cluster, const std::string& branch_id,
                                       const clients::PointInTime& moment) {
  HELIUM_TRY(wake_to_clear_secrets(cluster, branch_id));
  HELIUM_ASSIGN(Endpoint endpoint, find_point(cluster, branch_id, moment));
  HELIUM_ASSIGN(const auto copy_lock, redirect_to_adopted_copy(cluster, endpoint));
  const NamedLock named_lock(point_lock_name(endpoint), std::chrono::seconds(25));
  if (!named_lock)
    return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to start", endpoint.name));
  HELIUM_TRY(register_point(cluster, endpoint));
  HELIUM_TRY(wake_endpoint(cluster, endpoint.name));
  return endpoint.name;
}

Status remove_suspended_points(state::Cluster& cluster, const std::vector<Endpoint>& endpoints) {
  for (const Endpoint& endpoint : endpoints) {
    if (!endpoint.is_point_in_time) continue;
    const NamedLock named_lock(point_lock_name(endpoint), Timeout(0));
    if (!named_lock || find_compute(cluster, endpoint)) continue;
    const Result<state::WorkLock> timeline_lock = state::lock_timeline(cluster, endpoint.timeline, Timeout(0));
    if (!timeline_lock || find_compute(cluster, endpoint)) continue;
    HELIUM_TRY(destroy_endpoint(cluster, endpoint));
  }
  return {};
}

}  // namespace helium::control
