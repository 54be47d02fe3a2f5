#include "control/election/stopping_nodes.h"

#include <algorithm>
#include "common/base/text/fields.h"
#include "control/store/documents.h"

namespace helium::election {

HELIUM_FIELDS(StoppingNode, node, started_at_ms, expires_at)

namespace {

constexpr const char* kStoppingNodesKind = "placement";
constexpr const char* kStoppingNodesId = "stopping_nodes";

}  // namespace

std::vector<StoppingNode> load_stopping_nodes(const state::Cluster& cluster) {
  return control::load_document<std::vector<StoppingNode>>(cluster, kStoppingNodesKind, kStoppingNodesId)
      .value_or(std::vector<StoppingNode>());
}

bool is_node_stopping(const state::Cluster& cluster, state::NodeId id) {
  return std::ranges::count(load_stopping_nodes(cluster), id, &StoppingNode::node) > 0;
}

Status store_stopping_nodes(const state::Cluster& cluster, const std::vector<StoppingNode>& nodes) {
  const std::string body = nodes.empty() ? "" : nlohmann::json(nodes).dump();
  return cluster.state().put({{kStoppingNodesKind, kStoppingNodesId, "", body}});
}

}  // namespace helium::election
