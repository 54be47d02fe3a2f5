#include "control/clients/assignment.h"

#include <fmt/format.h>

#include "control/clients/storage_api.h"

namespace helium::clients {

Result<uint64_t> next_assignment(uint64_t stored, const TenantClaim& claim) {
  if (claim.assignment >> 32 > stored >> 32)
    return fail(ErrorCode::kFenced, "the tenant belongs to a cluster that was restored from this cluster's backup",
                "Stop this cluster and use the restored one.");
  // No other order has been sent since this pageserver executed the latest one, so that order can be repeated.
  if (claim.is_owner && claim.assignment == stored) return stored;
  // The claim has the higher number if the state was restored from an older copy.
  return std::max(stored, claim.assignment) + 1;
}

Status attach_tenant(state::Cluster& cluster, TenantId id, uint64_t pageserver) {
  HELIUM_ASSIGN(const auto response, call_pageserver(cluster.config, pageserver, "GET", tenant_path(id) + "/claim"));
  TenantClaim claim;
  if (response.is_object()) claim = {number_field(response, "assignment"), response.value("is_owner", false)};
  uint64_t assignment = 0;
  HELIUM_TRY(cluster.update(id, [&](state::ClusterConfig& config) -> Status {
    state::TenantConfig* tenant = config.find_tenant(id);
    if (tenant == nullptr || tenant->moving_to.value_or(tenant->pageserver) != pageserver)
      return fail(ErrorCode::kExists, fmt::format("another command has moved or deleted tenant {}", to_string(id)));
    HELIUM_ASSIGN(assignment, next_assignment(tenant->assignment, claim));
    tenant->assignment = assignment;
    return {};
  }));
  HELIUM_TRY(call_pageserver(cluster.config, pageserver, "POST", tenant_path(id) + "/attach",
                             {{"assignment", assignment}}, kBulkTimeout));
  return {};
}

}  // namespace helium::clients
