#include "control/controller/node_overview.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/http/client.h"
#include "common/state/names.h"
#include "control/nodes/control_health.h"
#include "node/daemons/node_messages.h"

namespace helium::controller {
namespace {

template <typename Message>
Result<Message> get_from_control(const state::ClusterConfig& config, const std::string& path) {
  const HostPort control{config.host, config.control.listen.http_port};
  HELIUM_ASSIGN(const std::string body,
                http::expect_ok(http::request(control, "GET", path, "", std::chrono::seconds(10))));
  return node::decode_message<Message>(body);
}

nodes::RecentReports select_recent_reports(const nlohmann::json& listed) {
  nodes::RecentReports reports;
  for (const auto& each : listed.items()) {
    if (each.value().at("age_ms") < 5000) reports[std::stoull(each.key())] = each.value().at("report");
  }
  return reports;
}

}  // namespace

Result<nodes::RecentReports> fetch_recent_reports(const state::ClusterConfig& config) {
  HELIUM_ASSIGN(const auto listed, get_from_control<nlohmann::json>(config, "/v1/node/reports"));
  return select_recent_reports(listed);
}

std::string NodeSummary::describe_state() const {
  const std::string text = is_leader ? health + ", leader" : health;
  if (config.status != state::NodeStatus::kDraining) return text;
  return text + (placement.is_draining && placement.is_empty ? ", drained" : ", draining");
}

Result<placement::PlacementStatus> fetch_placement_status(const state::ClusterConfig& config) {
  return get_from_control<placement::PlacementStatus>(config, "/v1/placement");
}

NodeOverview fetch_node_overview(const state::ClusterConfig& config) {
  NodeOverview overview;

  const auto reports = get_from_control<nlohmann::json>(config, "/v1/node/reports");
  overview.has_leader = overview.has_response = reports.has_value();
  if (reports) overview.reports = select_recent_reports(*reports);
  if (config.is_placement_manual()) return overview;
  const auto named = reports ? get_from_control<nlohmann::json>(config, "/v1/leader").value_or(nullptr) : nullptr;
  const state::NodeId leader = named.is_object() ? named.value("node", state::NodeId{0}) : 0;
  overview.has_leader &= leader != 0 || config.control_addresses().size() < 2;
  placement::PlacementStatus& status = overview.status;
  if (overview.has_leader) status = fetch_placement_status(config).value_or(placement::PlacementStatus());
  for (const state::NodeConfig& each : config.nodes) {
    NodeSummary& node = overview.nodes.emplace_back(NodeSummary{.config = each});
    node.is_leader = each.id == leader;
    if (const std::string id = std::to_string(each.id); reports && reports->contains(id)) {
      node.report = reports->at(id).at("report");
      // The placement status has each node's health. Without one, as during an election, a recent report means "up".
      if (status.nodes.empty() && reports->at(id).at("age_ms") < 5000) node.health = "up";
    }
    const auto placed = std::ranges::find(status.nodes, each.id, &placement::NodePlacement::id);
    if (placed == status.nodes.end()) continue;
    node.placement = *placed;
    node.health = placed->health;
  }
  return overview;
}

}  // namespace helium::controller
