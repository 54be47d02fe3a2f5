#include "control/core/purged_branches.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "control/core/tokens/token_records.h"
#include "control/store/documents.h"

namespace helium::control {

Status stage_removal_of_branch_documents(state::Cluster& cluster, const state::TenantConfig& tenant,
                                         const std::string& branch_id) {
  if (std::ranges::any_of(tenant.timelines, [&](const auto& each) { return each.branch.id == branch_id; })) return {};
  const std::string owner = to_string(tenant.id);
  for (const char* kind : {kDataApiKind, kReplacedPrimariesKind, kIdReservationKind}) {
    HELIUM_ASSIGN(const auto document, unless_missing(cluster.state().find(kind, branch_id)));
    if (document && document->owner == owner) cluster.stage({kind, branch_id});
  }
  HELIUM_ASSIGN(const auto trusted, cluster.state().list(kJwksKind, owner));
  for (const state::Document& document : trusted) {
    HELIUM_ASSIGN(const nlohmann::json jwks, decode_document<nlohmann::json>(kJwksKind, document.body));
    if (!jwks.contains("branch_id") || jwks.at("branch_id") != branch_id) continue;
    for (const char* kind : {kJwksKind, kJwksKeysKind}) cluster.stage({kind, document.id});
  }
  return {};
}

}  // namespace helium::control
