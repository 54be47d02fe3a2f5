#include "control/clients/placement/member_changes.h"

#include "common/base/text/json.h"

namespace helium::clients {

Result<std::vector<MemberChange>> load_member_changes(const state::Cluster& cluster) try {
  HELIUM_ASSIGN(const std::vector<state::Document> documents, cluster.state().list_all(kPlacementMoveKind));
  std::vector<MemberChange> changes;
  for (const state::Document& document : documents) {
    const nlohmann::json move = parse_json(document.body);
    if (move.at("kind") != "change_member") continue;
    HELIUM_ASSIGN(const TenantId tenant, parse_tenant_id(document.owner));
    HELIUM_ASSIGN(const TimelineId timeline, parse_timeline_id(document.id));
    changes.push_back({{tenant, timeline}, move.at("from").get<uint64_t>(), move.at("to").get<uint64_t>()});
  }
  return changes;
} catch (const nlohmann::json::exception&) {
  return fail(ErrorCode::kCorrupt, "could not decode a stored move");
}

}  // namespace helium::clients
