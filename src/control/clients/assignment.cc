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

Status attach_shard(state::Cluster& cluster, ShardId id, uint64_t pageserver, Timeout timeout) {
  HELIUM_ASSIGN(const auto response, call_pageserver(cluster.config, pageserver, "GET", tenant_path(id) + "/claim",
                                                     nullptr, std::min(timeout, kCreateTimeout)));
  TenantClaim claim;
  if (response.is_object()) claim = {number_field(response, "assignment"), response.value("is_owner", false)};
  uint64_t assignment = 0;
  HELIUM_TRY(cluster.update(id.tenant, [&](state::ClusterConfig& config) -> Status {
    state::ShardConfig* shard = config.find_shard(id);
    if (shard == nullptr || shard->destination() != pageserver)
      return fail(ErrorCode::kExists, fmt::format("another command has moved or deleted {}", config.shard_name(id)));
    HELIUM_ASSIGN(assignment, next_assignment(shard->assignment, claim));
    shard->assignment = assignment;
    return {};
  }));
  HELIUM_TRY(call_pageserver(cluster.config, pageserver, "POST", tenant_path(id) + "/attach",
                             {{"assignment", assignment}}, timeout));
  return {};
}

}  // namespace helium::clients
