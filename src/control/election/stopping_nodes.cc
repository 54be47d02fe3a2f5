#include "control/election/stopping_nodes.h"

#include <algorithm>
#include "common/base/text/fields.h"
#include "common/base/text/json.h"

namespace helium::election {

HELIUM_FIELDS(StoppingNode, node, started_at_ms, expires_at)

namespace {

constexpr const char* kStoppingNodesKind = "placement";
constexpr const char* kStoppingNodesId = "stopping_nodes";

}  // namespace

std::vector<StoppingNode> load_stopping_nodes(const state::Cluster& cluster) try {
  const Result<state::Document> found = cluster.state().find(kStoppingNodesKind, kStoppingNodesId);
  return found ? parse_json(found->body).get<std::vector<StoppingNode>>() : std::vector<StoppingNode>();
} catch (const nlohmann::json::exception&) {
  return {};
}

bool is_node_stopping(const state::Cluster& cluster, state::NodeId id) {
  return std::ranges::count(load_stopping_nodes(cluster), id, &StoppingNode::node) > 0;
}

Status store_stopping_nodes(const state::Cluster& cluster, const std::vector<StoppingNode>& nodes) {
  const std::string body = nodes.empty() ? "" : nlohmann::json(nodes).dump();
  return cluster.state().put({{kStoppingNodesKind, kStoppingNodesId, "", body}});
}

}  // namespace helium::election
