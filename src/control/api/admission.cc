#include "control/api/admission.h"

#include "control/api/access/authorize.h"
#include "control/core/quotas.h"
#include "control/features/people/attempt_limiter.h"
#include "control/features/people/audit_log.h"
#include "common/state/endpoint.h"
#include "control/store/endpoint_records.h"

namespace helium::api {
namespace {

TenantId tenant_to_wake(const state::Cluster& cluster, const std::string& id) {
  if (!id.starts_with("br-")) return control::find_endpoint_by_id(cluster, id).value_or(state::Endpoint()).tenant;
  return cluster.state().find_branch(id).value_or(TenantTimelineId()).tenant;
}

}  // namespace

std::string share_owner(CallContext& call) {
  const Result<TenantId> id = parse_tenant_id(call.path.contains("project") ? call.path["project"] : "");
  const state::TenantConfig* tenant = id ? call.cluster.config.find_tenant(*id) : nullptr;
  if (tenant == nullptr || !role_in_project(call, *tenant)) return fmt::format("key {} {}", call.key.id, call.key.name);
  return to_string(*id) + (call.key.project.empty() ? " owners" : " project keys");
}

control::RequestShares::Slot admit_request(CallContext& call, const Route& route) {
  static control::RequestShares shares(kRequestThreads, kRequestsPerProject);
  if (route.permission == Permission::kPublic)
    return or_throw(shares.acquire("address " + people::client_network(call.request.peer)));
  control::RequestShares::Slot slot = or_throw(shares.acquire(share_owner(call)));
  static people::ChangeAllowance changes(kChangesPerHour);
  if (route.method != "GET" && route.pattern != "B/logs/query" && !is_operator(call.key, call.caller))
    or_throw(changes.take(call.caller.user ? call.caller.user->id : std::to_string(call.key.id), state::unix_millis()));
  return slot;
}

control::RequestShares::Slot admit_wake(const state::Cluster& cluster, const std::string& id) {
  static control::RequestShares shares(kRequestThreads, kRequestsPerProject);
  return or_throw(shares.acquire(to_string(tenant_to_wake(cluster, id))));
}

void check_project_share(const state::Cluster& cluster, const state::TenantConfig& added) {
  if (or_throw(people::list_organizations(cluster)).size() == 1) return;
  const std::string organization = people::organization_of(added.project);
  control::ObjectCounts own, others;
  for (const state::TenantConfig& each : cluster.config.tenants) {
    control::ObjectCounts& counts = people::organization_of(each.project) == organization ? own : others;
    ++counts.stored_projects;
    if (!each.project.deleted) ++counts.projects;
  }
  const size_t limit = cluster.config.control.projects_max;
  if (2 * own.projects + others.projects > limit + 1 ||
      2 * own.stored_projects + others.stored_projects > control::kLimitFactorWithDeleted * limit + 1)
    reject_request(
        kNotAllowed, "the organization has used up its share of the server's projects",
        "Delete one first, wait until deleted ones are purged, or ask the server's operator to raise the limit.");
}

}  // namespace helium::api
