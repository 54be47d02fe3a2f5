#include "control/controller/restarts.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>
#include <vector>

#include "common/base/log.h"
#include "control/controller/restart_rules.h"
#include "control/election/leadership.h"
#include "control/election/stopping_nodes.h"
#include "control/nodes/node_api.h"

namespace helium::controller {
namespace {

// A preparation ends this long after the last request, so that a node which never stops does not block the others.
constexpr state::UnixMillis kPreparationLifetimeMs = 10 * 60'000, kPreparationRenewalMs = 60'000;
constexpr auto kRecentReportAge = std::chrono::seconds(3);

}  // namespace

void Restarts::add_routes(http::Server& server) {
  for (const char* path : {node::kPrepareStopPath, node::kCancelStopPath, node::kReadyPath}) {
    const http::Server::Handler on_leader = election::on_leader(
        path, [this, path](const http::Request& request) { return nodes::message_response(serve(path, request)); });
    // A control node sends the request to itself first. It is not ready before its replica has caught up.
    const auto handler = [on_leader,
                          is_probe = std::string_view(path) == node::kReadyPath](const http::Request& request) {
      if (is_probe && !election::has_current_state())
        return http::Response{200, node::encode_message(node::RestartResponse{
                                       .blockers = {"a control node has not read the current state from etcd"}})};
      return on_leader(request);
    };
    server.route("POST", path, handler, auth::Action::kCallAsNode);
  }
}

Status Restarts::mark_stopping_nodes(const state::Cluster& cluster, placement::ClusterView& view) {
  const MutexLock lock(list_mutex_);
  std::vector<election::StoppingNode> stopping = election::load_stopping_nodes(cluster);
  if (stopping.empty()) return {};
  const std::map<state::NodeId, node::NodeReport> reports = reports_.recent(kRecentReportAge);
  const size_t ended = std::erase_if(stopping, [&](const election::StoppingNode& each) {
    const auto viewed = std::ranges::find(view.nodes, each.node, &placement::NodeView::id);
    const bool has_restarted = reports.contains(each.node) && reports.at(each.node).started_at_ms != each.started_at_ms;
    return viewed == view.nodes.end() || viewed->health.is_down() || has_restarted ||
           state::unix_millis() > each.expires_at;
  });
  for (placement::NodeView& each : view.nodes)
    each.is_stopping = std::ranges::count(stopping, each.id, &election::StoppingNode::node) > 0;
  return ended > 0 ? election::store_stopping_nodes(cluster, stopping) : Status();
}

void Restarts::publish(std::shared_ptr<const placement::ClusterView> view, const placement::PlacementStatus& status) {
  const MutexLock lock(mutex_);
  view_ = std::move(view);
  running_endpoints_.clear();
  for (const placement::NodePlacement& each : status.nodes) {
    if (each.endpoints > 0) running_endpoints_[each.id] = each.endpoints;
  }
}

Result<node::RestartResponse> Restarts::serve(std::string_view path, const http::Request& request) {
  HELIUM_ASSIGN(const auth::Caller caller, http::authenticate_request(request));
  HELIUM_ASSIGN(const auto cluster, engine_.borrow_cluster());
  const state::NodeConfig* const found = cluster->config.find_node(caller.claims ? caller.claims->node : 0);
  if (found == nullptr) return fail(ErrorCode::kNotFound, "this node is not part of the cluster");
  const state::NodeConfig node = *found;
  if (path == node::kCancelStopPath) {
    HELIUM_TRY(cancel_stop(*cluster, node.id));
    return node::RestartResponse();
  }
  MutexLock lock(mutex_);
  const std::shared_ptr<const placement::ClusterView> view = view_;
  const RestartFacts facts{cluster->config, *view, reports_.recent(kRecentReportAge), running_endpoints_,
                           cluster->config.own_node};
  lock.unlock();
  if (path == node::kReadyPath) return check_is_ready(facts, node);
  if (!facts.reports.contains(node.id))
    return node::RestartResponse{.blockers = {"the control plane has no recent report of the node"}};
  HELIUM_ASSIGN(const std::string blocker, begin_stop(*cluster, node, facts.reports.at(node.id).started_at_ms));
  return blocker.empty() ? check_may_stop(facts, node) : node::RestartResponse{.blockers = {blocker}};
}

Result<std::string> Restarts::begin_stop(const state::Cluster& cluster, const state::NodeConfig& node,
                                         int64_t started_at_ms) {
  const MutexLock lock(list_mutex_);
  std::vector<election::StoppingNode> stopping = election::load_stopping_nodes(cluster);
  const state::UnixMillis expires_at = state::unix_millis() + kPreparationLifetimeMs;
  for (const election::StoppingNode& each : stopping) {
    const state::NodeConfig* const other = cluster.config.find_node(each.node);
    if (each.node == node.id && each.expires_at + kPreparationRenewalMs > expires_at) return "";
    if (each.node != node.id && other != nullptr && must_stop_in_turn(node, *other))
      return fmt::format("node '{}' stops first", other->name);
  }
  if (std::erase_if(stopping, [&](const election::StoppingNode& each) { return each.node == node.id; }) == 0)
    log::info("a node prepares to stop", {{"node", node.name}});
  stopping.push_back({node.id, started_at_ms, expires_at});
  HELIUM_TRY(election::store_stopping_nodes(cluster, stopping));
  return "";
}

Status Restarts::cancel_stop(const state::Cluster& cluster, state::NodeId id) {
  const MutexLock lock(list_mutex_);
  std::vector<election::StoppingNode> stopping = election::load_stopping_nodes(cluster);
  const size_t ended = std::erase_if(stopping, [id](const election::StoppingNode& each) { return each.node == id; });
  return ended > 0 ? election::store_stopping_nodes(cluster, stopping) : Status();
}

}  // namespace helium::controller
