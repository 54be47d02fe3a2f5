#include "control/controller/restart_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

namespace helium::controller {
namespace {

// The number of nodes with a role that a majority needs in order to survive the stop of one.
constexpr size_t kNodesForMajority = 3;

size_t count_nodes_with(const state::ClusterConfig& config, state::NodeRole role) {
  return static_cast<size_t>(
      std::ranges::count_if(config.nodes, [role](const state::NodeConfig& each) { return each.has_role(role); }));
}

std::set<uint64_t> daemons_on_node(const std::vector<placement::DaemonView>& daemons, state::NodeId node) {
  std::set<uint64_t> ids;
  for (const placement::DaemonView& each : daemons) {
    if (each.node == node) ids.insert(each.id);
  }
  return ids;
}

bool has_caught_up(const placement::MemberView& member) {
  return member.copy == placement::MemberView::Copy::kPresent && !member.is_behind;
}

// Adds the text with the count, unless the count is 0.
void add_counted(std::vector<std::string>& texts, std::string_view text, size_t count) {
  if (count > 0) texts.push_back(fmt::format("{}: {}", text, count));
}

void check_pageserver_may_stop(const RestartFacts& facts, state::NodeId id, node::RestartResponse& response) {
  const std::set<uint64_t> own = daemons_on_node(facts.view.pageservers, id);
  size_t tenants = 0;
  for (const placement::ShardView& each : facts.view.shards) {
    tenants += own.contains(each.pageserver) || own.contains(each.moving_to) || own.contains(each.destination()) ||
               (each.in_progress && own.contains(each.in_progress->move.from));
  }
  if (count_nodes_with(facts.config, state::NodeRole::kPageserver) > 1)
    add_counted(response.blockers, "projects that must move to another pageserver", tenants);
  else if (tenants > 0)
    response.warnings.emplace_back("reads wait while the node is down, because it has the only pageserver");
}

void check_safekeeper_may_stop(const RestartFacts& facts, state::NodeId id, node::RestartResponse& response) {
  const std::set<uint64_t> own = daemons_on_node(facts.view.safekeepers, id);
  std::set<uint64_t> others_up;
  for (const placement::DaemonView& each : facts.view.safekeepers) {
    if (each.node != id && each.health.is_up()) others_up.insert(each.id);
  }
  size_t changing = 0, without_majority = 0;
  for (const placement::TimelineView& timeline : facts.view.timelines) {
    bool is_affected = timeline.in_progress && own.contains(timeline.in_progress->move.to);
    size_t remaining = 0;
    for (const placement::MemberView& member : timeline.members) {
      is_affected |= own.contains(member.id);
      remaining += others_up.contains(member.id) && has_caught_up(member);
    }
    if (!is_affected) continue;
    if (timeline.in_progress || timeline.has_other_membership)
      ++changing;
    else if (remaining <= timeline.members.size() / 2)
      ++without_majority;
  }
  add_counted(response.blockers, "branches whose safekeepers are being changed", changing);
  if (count_nodes_with(facts.config, state::NodeRole::kSafekeeper) >= kNodesForMajority)
    add_counted(response.blockers, "branches whose safekeepers on other nodes are down or have not caught up",
                without_majority);
  else if (without_majority > 0)
    response.warnings.emplace_back("commits wait while the node is down, because fewer than three nodes have the role "
                                   "safekeeper");
}

bool has_healthy_control_plane(const node::NodeReport& report) {
  return std::ranges::count(report.daemons, "control", &node::DaemonReport::name) > 0 &&
         std::ranges::all_of(report.daemons, [](const node::DaemonReport& each) {
           return each.is_healthy || (each.name != "control" && each.name != "etcd");
         });
}

void check_control_may_stop(const RestartFacts& facts, state::NodeId id, node::RestartResponse& response) {
  const size_t all = count_nodes_with(facts.config, state::NodeRole::kControl);
  if (all < kNodesForMajority) {
    response.warnings.emplace_back("the API fails while the node is down, because fewer than three nodes have the role "
                                   "control");
    return;
  }
  size_t remaining = 0;
  for (const auto& [other, report] : facts.reports)
    remaining += other != id && facts.config.find_node(other) != nullptr && has_healthy_control_plane(report);
  if (remaining <= all / 2)
    response.blockers.push_back(fmt::format("only {} of the {} control nodes would be up", remaining, all));
  if (facts.leader == id) response.blockers.emplace_back("the node is the leader");
}

void check_computes_may_stop(const RestartFacts& facts, state::NodeId id, node::RestartResponse& response) {
  const auto running = facts.running_endpoints.find(id);
  if (running == facts.running_endpoints.end()) return;
  if (count_nodes_with(facts.config, state::NodeRole::kCompute) > 1)
    add_counted(response.blockers, "endpoints that must move to another node", running->second);
  else
    response.warnings.emplace_back("the node's endpoints stop, because no other node has the role compute");
}

void check_safekeeper_is_ready(const RestartFacts& facts, state::NodeId id, node::RestartResponse& response) {
  const std::set<uint64_t> own = daemons_on_node(facts.view.safekeepers, id);
  size_t behind = 0;
  for (const placement::TimelineView& timeline : facts.view.timelines) {
    // The copies are not surveyed during a change. Gradual changes can follow each other for hours, and do not count.
    if (timeline.in_progress) {
      behind += own.contains(timeline.in_progress->move.to) && !timeline.in_progress->move.is_gradual();
    } else if (!timeline.is_being_created) {
      behind += std::ranges::any_of(timeline.members, [&](const placement::MemberView& member) {
        return own.contains(member.id) && !has_caught_up(member);
      });
    }
  }
  add_counted(response.blockers, "branches whose WAL the node's safekeeper lacks", behind);
}

}  // namespace

bool must_stop_in_turn(const state::NodeConfig& first, const state::NodeConfig& second) {
  return std::ranges::any_of(
      first.roles, [&](state::NodeRole role) { return role != state::NodeRole::kProxy && second.has_role(role); });
}

node::RestartResponse check_may_stop(const RestartFacts& facts, const state::NodeConfig& node) {
  node::RestartResponse response;
  const auto viewed = std::ranges::find(facts.view.nodes, node.id, &placement::NodeView::id);
  if (viewed == facts.view.nodes.end() || !viewed->is_stopping)
    return {.blockers = {"the control plane has not planned the stop yet"}};
  check_computes_may_stop(facts, node.id, response);
  check_pageserver_may_stop(facts, node.id, response);
  check_safekeeper_may_stop(facts, node.id, response);
  if (node.has_role(state::NodeRole::kControl)) check_control_may_stop(facts, node.id, response);
  return response;
}

node::RestartResponse check_is_ready(const RestartFacts& facts, const state::NodeConfig& node) {
  const auto viewed = std::ranges::find(facts.view.nodes, node.id, &placement::NodeView::id);
  const auto report = facts.reports.find(node.id);
  if (viewed == facts.view.nodes.end() || !viewed->health.is_up() || report == facts.reports.end())
    return {.blockers = {"the control plane does not see the node as up"}};
  node::RestartResponse response;
  if (viewed->is_stopping) response.blockers.emplace_back("the node is prepared to stop");
  if (node.is_excluded) response.blockers.emplace_back("the node has not confirmed the current routes");
  for (const node::DaemonReport& daemon : report->second.daemons) {
    if (!daemon.is_healthy)
      response.blockers.push_back(fmt::format("{} is not healthy: {}", daemon.name, daemon.error));
  }
  check_safekeeper_is_ready(facts, node.id, response);
  return response;
}

}  // namespace helium::controller
