#include "control/api/admission.h"
#include "control/api/access/authorize.h"

#include "control/people/attempt_limiter.h"

namespace helium::api {
namespace {

TenantId tenant_to_wake(const state::Cluster& cluster, const std::string& id) {
  if (!id.starts_with("br-")) return control::find_endpoint_by_id(cluster, id).value_or(control::Endpoint()).tenant;
  return cluster.state().find_branch(id).value_or(TenantTimelineId()).tenant;
}

}  // namespace

std::string share_owner(Call& call) {
  const Result<TenantId> id = parse_tenant_id(call.path.contains("project") ? call.path["project"] : "");
  const state::TenantConfig* tenant = id ? call.cluster.config.find_tenant(*id) : nullptr;
  if (tenant == nullptr || !role_in_project(call, *tenant)) return fmt::format("key {} {}", call.key.id, call.key.name);
  return to_string(*id) + (call.key.project.empty() ? " owners" : " project keys");
}

control::RequestShares::Slot admit_request(Call& call, const Route& route) {
  static control::RequestShares shares(kRequestThreads, kRequestsPerProject);
  if (route.permission == Permission::kPublic)
    return or_throw(shares.acquire("address " + people::client_network(call.request.peer)));
  return or_throw(shares.acquire(share_owner(call)));
}

control::RequestShares::Slot admit_wake(const state::Cluster& cluster, const std::string& id) {
  static control::RequestShares shares(kRequestThreads, kRequestsPerProject);
  return or_throw(shares.acquire(to_string(tenant_to_wake(cluster, id))));
}

}  // namespace helium::api
