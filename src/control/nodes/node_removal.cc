#include "control/nodes/node_removal.h"

#include <vector>

#include "control/node/leader/etcd_member.h"
#include "control/state/keys.h"

namespace helium::nodes {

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
    HELIUM_TRY(node::remove_etcd_member(cluster, *node));
  }
  HELIUM_TRY(cluster.update(remove_from));
  return state::publish_trust(cluster);
}

}  // namespace helium::nodes
