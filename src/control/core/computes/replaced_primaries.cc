#include "control/core/computes/replaced_primaries.h"

#include <thread>
#include "control/core/purged_branches.h"
#include "control/store/documents.h"
#include "common/wire/relay/relay.h"

namespace helium::control {

Result<ReplacedPrimaries> load_replaced_primaries(const state::Cluster& cluster, const state::Endpoint& endpoint) {
  if (!endpoint.is_primary()) return ReplacedPrimaries();
  return load_document<ReplacedPrimaries>(cluster, kReplacedPrimariesKind, endpoint.branch_id);
}

Status record_replaced_primary(const state::Cluster& cluster, const state::Endpoint& endpoint, state::NodeId node) {
  HELIUM_ASSIGN(ReplacedPrimaries replaced, load_replaced_primaries(cluster, endpoint));
  replaced[node] |= endpoint.pg_port != 0;
  return cluster.state().put(
      {{kReplacedPrimariesKind, endpoint.branch_id, to_string(endpoint.tenant), json_text(replaced)}});
}

Result<std::vector<state::Document>> wait_for_replaced_primaries(const state::Cluster& cluster,
                                                                 const state::Endpoint& successor) {
  HELIUM_ASSIGN(const ReplacedPrimaries replaced, load_replaced_primaries(cluster, successor));
  if (replaced.empty()) return std::vector<state::Document>();
  for (const auto& [node, had_port] : replaced) {
    if (node == node_of(cluster.config, successor)) continue;  // The launch kills the old PostgreSQL there.
    if (wait_for_routes_at ? !wait_for_routes_at(node, std::chrono::seconds(12))
                           : cluster.config.find_node(node) != nullptr)
      return fail(
          ErrorCode::kUnavailable,
          fmt::format("the previous primary of branch '{}' may still serve reads", successor.branch_name),
          "Its lease ends when half of the control nodes and half of the safekeeper nodes respond. Run 'helium doctor'.");
    if (had_port) std::this_thread::sleep_for(wire::kPortsClosedAfter);
  }
  return std::vector<state::Document>{{kReplacedPrimariesKind, successor.branch_id}};
}

}  // namespace helium::control
