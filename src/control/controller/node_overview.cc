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

// Adds the findings that are not violated rules of the placement.
void add_report_findings(const NodeSummary& node, bool are_all_up, std::vector<NodeFinding>& findings) {
  const std::string& name = node.config.name;
  if (node.config.keys.size() > 1 && !are_all_up)
    findings.push_back({false, fmt::format("node '{}' cannot finish renewing its key until all nodes are up", name)});
  if (node.report.is_null()) return;
  if (const std::string error = node.report.value("disk_error", ""); !error.empty() && node.health == "down")
    findings.push_back({true, fmt::format("node '{}' cannot write to its disk: {}", name, error)});
}

// Sets `leader`, and adds the findings about the control nodes. Returns false if a leader is needed and missing.
bool describe_control_nodes(const state::ClusterConfig& config, state::NodeId& leader,
                            std::vector<NodeFinding>& findings) {
  const size_t count = config.control_addresses().size();
  if (count == 2)
    findings.push_back({false, "the cluster has two control nodes, and the control plane needs both. Add a third."});
  const auto response = get_from_control<nlohmann::json>(config, "/v1/leader");
  leader = response && response->is_object() ? response->value("node", state::NodeId{0}) : 0;
  if (leader != 0 || count < 2) return true;
  findings.push_back({true, "the control plane has no leader, so nothing can be changed and nothing fails over. Check "
                            "that most control nodes are running and can reach each other."});
  return false;
}

void add_cluster_findings(const state::ClusterConfig& config, const nodes::RecentReports& reports,
                          std::vector<NodeFinding>& findings) {
  for (const std::string& text : nodes::describe_unfinished_upgrade(config, reports)) findings.push_back({false, text});
  const nodes::ControlHealth control = nodes::check_control_nodes(config, reports);
  if (control.count > 2 && control.is_majority_at_risk())
    findings.push_back({false, fmt::format("only {} of {} control nodes work, so the control plane cannot survive "
                                           "another failure. Start or replace these nodes: {}.",
                                           control.working(), control.count, state::join_names(control.failed))});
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
  if (config.is_placement_manual()) return overview;
  const auto reports = get_from_control<nlohmann::json>(config, "/v1/node/reports");
  if (!reports)
    overview.findings.push_back(
        {false, "the health of the nodes is unknown, and the other information may be out of date, because "
                "this node's control plane does not respond. Run 'helium start', or use another control node."});
  state::NodeId leader = 0;
  const bool has_status = reports && describe_control_nodes(config, leader, overview.findings);
  const auto status =
      has_status ? fetch_placement_status(config).value_or(placement::PlacementStatus()) : placement::PlacementStatus();
  for (const state::NodeConfig& each : config.nodes) {
    NodeSummary& node = overview.nodes.emplace_back(NodeSummary{.config = each});
    node.is_leader = each.id == leader;
    if (const std::string id = std::to_string(each.id); reports && reports->contains(id)) {
      node.report = reports->at(id).at("report");
      if (reports->at(id).at("age_ms") < 5000) node.health = "up";  // The placement may not know the node yet.
    }
    const auto placed = std::ranges::find(status.nodes, each.id, &placement::NodePlacement::id);
    if (placed == status.nodes.end()) continue;
    node.placement = *placed;
    node.health = placed->health;
  }
  for (const placement::ViolationStatus& each : status.violations)
    overview.findings.push_back({each.is_error, each.message + (each.hint.empty() ? "" : ". " + each.hint)});
  const bool are_all_up = std::ranges::all_of(overview.nodes, [](const auto& each) { return each.health == "up"; });
  for (const NodeSummary& node : overview.nodes) add_report_findings(node, are_all_up, overview.findings);
  if (reports) add_cluster_findings(config, select_recent_reports(*reports), overview.findings);
  return overview;
}

}  // namespace helium::controller
