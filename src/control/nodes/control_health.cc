#include "control/nodes/control_health.h"

#include <algorithm>

#include "control/election/etcd_member.h"

namespace helium::nodes {

ControlHealth check_control_nodes(const state::ClusterConfig& config, const RecentReports& reports) {
  const auto has_failed = [](const node::DaemonReport& daemon) {
    return !daemon.is_healthy && (daemon.name == "control" || daemon.name == node::kEtcdId);
  };
  ControlHealth health;
  for (const state::NodeConfig& each : config.nodes) {
    if (!each.has_role(state::NodeRole::kControl)) continue;
    ++health.count;
    const auto found = reports.find(each.id);
    if (found == reports.end() || std::ranges::any_of(found->second.daemons, has_failed))
      health.failed.push_back(each.name);
  }
  return health;
}

}  // namespace helium::nodes
