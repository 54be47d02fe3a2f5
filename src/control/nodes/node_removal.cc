#include "control/nodes/node_removal.h"

#include <set>
#include <utility>
#include <vector>

#include "control/clients/health_check.h"
#include "control/election/etcd_member.h"
#include "control/store/keys.h"

namespace helium::nodes {

HasCopy find_intact_copies(const state::ClusterConfig& config) {
  std::set<std::pair<TimelineId, uint64_t>> copies;
  for (const clients::BranchHealth& branch : clients::check_storage_health(config).branches) {
    for (const auto& [safekeeper, copy] : branch.copies) {
      if (copy == clients::WalCopy::State::kPresent) copies.emplace(branch.id.timeline, safekeeper);
    }
  }
  return [copies = std::move(copies)](const TenantTimelineId& id, uint64_t safekeeper) {
    return copies.contains({id.timeline, safekeeper});
  };
}

Status remove_node_from_cluster(state::Cluster& cluster, state::NodeId id, const HasCopy& has_copy) {
  const auto remove_from = [&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(const std::vector<clients::MemberChange> changes, clients::load_member_changes(cluster));
    HELIUM_TRY(check_changes_survive_removal(config, id, changes, has_copy));
    return remove_node(config, id, has_copy);
  };
  HELIUM_TRY(cluster.refresh());
  if (const state::NodeConfig* node = cluster.config.find_node(id); node && node->has_role(state::NodeRole::kControl)) {
    state::ClusterConfig trial = cluster.config;
    HELIUM_TRY(remove_from(trial));
    // The member leaves first. The node's replica then keeps a configuration with which 'helium stop' works there.
    HELIUM_TRY(election::remove_etcd_member(cluster, *node));
  }
  HELIUM_TRY(cluster.update(remove_from));
  return state::publish_trust(cluster);
}

}  // namespace helium::nodes
