#include "control/controller/compute_controller.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/state/endpoint.h"
#include "control/controller/observation.h"
#include "control/core/computes/compute_moves.h"
#include "control/placement/move_history.h"
#include "control/store/endpoint_records.h"

namespace helium::controller {
namespace {

using control::Assignment;
using placement::ComputeMove;
using placement::Millis;

// A start often fails at first, because the endpoint's pageserver is failing over at the same time.
constexpr Millis kQuickRetryDelay{200}, kComputeRetryDelayMax{30'000};
constexpr unsigned kQuickRetries = 20;
// The number of sleeping endpoints of one node that a plan considers.
constexpr int64_t kSleepingPerPlanMax = 64;

Millis compute_retry_delay(unsigned failed) {
  return failed <= kQuickRetries ? kQuickRetryDelay
                                 : std::min(kComputeRetryDelayMax, Millis(1000) * (failed - kQuickRetries));
}

const char* compute_move_name(ComputeMove::Kind kind) {
  switch (kind) {
    case ComputeMove::Kind::kFailOver: return "fail_over_endpoint";
    case ComputeMove::Kind::kDrain: return "move_endpoint";
    case ComputeMove::Kind::kStart: return "start_endpoint";
    case ComputeMove::Kind::kRelease: return "release_endpoint";
  }
  return "";
}

std::string describe_compute_move(const state::ClusterConfig& config, const ComputeMove& move) {
  const std::string from = name_node(config, move.from), to = name_node(config, move.to);
  switch (move.kind) {
    case ComputeMove::Kind::kFailOver:
      return fmt::format("failing over endpoint '{}' from {} to {}", move.endpoint, from, to);
    case ComputeMove::Kind::kDrain: return fmt::format("moving endpoint '{}' from {} to {}", move.endpoint, from, to);
    case ComputeMove::Kind::kStart: return fmt::format("starting endpoint '{}' on {}", move.endpoint, to);
    case ComputeMove::Kind::kRelease: return fmt::format("taking endpoint '{}' away from {}", move.endpoint, from);
  }
  return "";
}

}  // namespace

// Clients cannot reach the endpoints of an excluded node, even if most control nodes get its reports.
placement::Health ComputeController::health_for_computes(const state::NodeConfig& node, placement::Health health,
                                                         Millis now) {
  if (!node.is_excluded) {
    excluded_at_.erase(node.id);
    return health;
  }
  health.state = placement::Health::State::kDown;
  health.silence = std::max(health.silence, now - excluded_at_.try_emplace(node.id, now).first->second);
  return health;
}

void ComputeController::add_broken_links(std::span<placement::ComputeNodeView> views,
                                         const placement::ClusterView& storage, Millis now) {
  const auto before = std::exchange(link_broken_at_, {});
  const std::map<state::NodeId, nodes::ReceivedReport> reports = reports_.latest();
  for (placement::ComputeNodeView& view : views) {
    const auto received = reports.find(view.id);
    if (received == reports.end() || !view.health.is_up()) continue;
    for (const placement::DaemonView& pageserver : storage.pageservers) {
      // Do not require is_up(). The health of a pageserver can be unknown if the leader cannot reach it either.
      if (pageserver.health.is_down() || !received->second.report.unreachable_pageservers.contains(pageserver.id))
        continue;
      const std::pair<state::NodeId, uint64_t> link(view.id, pageserver.id);
      link_broken_at_[link] = before.contains(link) ? before.at(link) : now;
      view.unreachable_pageservers[pageserver.id] = now - link_broken_at_[link];
    }
  }
}

Result<std::vector<placement::ComputeView>> ComputeController::view_computes(
    const state::Cluster& cluster, const control::ComputeNodeRecords& records,
    std::span<const placement::ComputeNodeView> nodes) {
  std::map<std::string, Assignment> assignments;
  for (state::NodeId id = 1; id <= cluster.config.last_node_id; ++id) {
    const auto node = std::ranges::find(nodes, id, &placement::ComputeNodeView::id);
    const bool is_removed = node == nodes.end();
    HELIUM_ASSIGN(std::vector<Assignment> found, control::active_assignments_on(cluster, id));
    if (!is_removed && !node->health.is_down() && !node->is_leaving() && node->unreachable_pageservers.empty())
      std::erase_if(found, [](const Assignment& each) { return !each.needs_start && !each.is_moving; });
    if (is_removed || node->is_draining) {
      HELIUM_ASSIGN(const std::vector<Assignment> some, control::assignments_on(cluster, id, kSleepingPerPlanMax));
      found.insert(found.end(), some.begin(), some.end());
    }
    for (const Assignment& each : found) assignments[each.name] = each;
  }
  std::erase_if(attempts_,
                [&](const auto& each) { return !each.second.is_running && !assignments.contains(each.first); });
  const Millis now = monotonic_now();
  std::vector<placement::ComputeView> views;
  for (const auto& [name, assignment] : assignments) {
    const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, name);
    if (!endpoint) continue;
    placement::ComputeView& view = views.emplace_back(control::view_compute(cluster, records, *endpoint));
    view.node = assignment.node;
    view.is_running = assignment.is_running;
    view.needs_start = assignment.needs_start;
    const auto attempts = attempts_.find(name);
    view.is_busy = attempts != attempts_.end() && (attempts->second.is_running || attempts->second.retry_at > now);
    if (!assignment.is_moving || view.is_busy) continue;
    // `helium endpoint move` is at work, or a process has died during a move.
    view.is_busy = true;
    engine_.start_task({"endpoint moves"}, "reopen " + name, [moving = assignment](state::Cluster& own) {
      (void)control::end_abandoned_move(own, moving);  // The next plan repeats it.
    });
  }
  return views;
}

Status ComputeController::plan_and_act(state::Cluster& cluster, const placement::ClusterView& storage,
                                       const placement::Policy& policy, placement::PlacementStatus& status) {
  const Millis now = monotonic_now();
  const control::ComputeNodeRecords stored = control::load_compute_nodes(cluster);
  control::ComputeNodeRecords records;
  std::map<state::NodeId, placement::Health> healths;
  for (const placement::NodeView& each : storage.nodes) {
    const state::NodeConfig* const node = cluster.config.find_node(each.id);
    if (node == nullptr || !control::may_run_endpoints(*node)) continue;
    const placement::Health health = healths[each.id] = health_for_computes(*node, each.health, now);
    const auto platforms = watch_.platforms_of(each.id);
    control::ComputeNodeRecord& record =
        records[each.id] = {health.is_up(), health.is_down(), health.takes_work(), each.is_stopping};
    if (platforms || stored.contains(each.id)) record.platforms = platforms ? *platforms : stored.at(each.id).platforms;
    status.is_settled &= platforms || health.is_down();
  }
  HELIUM_ASSIGN(std::vector<placement::ComputeNodeView> views, control::view_compute_nodes(cluster, records));
  for (placement::ComputeNodeView& view : views) view.health = healths[view.id];
  add_broken_links(views, storage, now);

  const MutexLock lock(mutex_);
  HELIUM_ASSIGN(const std::vector<placement::ComputeView> computes, view_computes(cluster, records, views));
  const placement::ComputePlan plan = placement::plan_computes(views, computes, history_, now, policy);
  for (const uint64_t id : plan.failed_nodes) records[id].has_failed = true;
  // Store the health first. The orders of the moves then do not wait for a node that is down.
  if (records != stored) HELIUM_TRY(cluster.state().put({control::compute_nodes_document(records)}));
  for (const ComputeMove& move : plan.moves) {
    attempts_[move.endpoint].move = move;
    engine_.start_task({"endpoint moves"}, move.endpoint,
                       [this, move, policy](state::Cluster& own) { attempt(own, move, policy); });
  }

  const bool has_other_node = std::ranges::count_if(views, &placement::ComputeNodeView::has_compute_role) > 1;
  for (placement::NodePlacement& node : status.nodes) {
    const auto view = std::ranges::find(views, node.id, &placement::ComputeNodeView::id);
    if (view == views.end()) continue;
    node.endpoints = view->load;
    HELIUM_ASSIGN(const std::vector<Assignment> assigned, control::assignments_on(cluster, node.id, 1));
    // The only compute node can be drained of its storage.
    node.is_empty &= assigned.empty() || !view->has_compute_role || !has_other_node;
  }
  for (const auto& [name, attempts] : attempts_) {
    const auto is_planned = [&](const ComputeMove& each) { return each == attempts.move; };
    if (!attempts.is_running && attempts.retry_at <= now && std::ranges::none_of(plan.moves, is_planned)) continue;
    status.is_settled = false;
    status.moves.push_back({.kind = compute_move_name(attempts.move.kind),
                            .from = attempts.move.from,
                            .to = attempts.move.to,
                            .message = describe_compute_move(cluster.config, attempts.move),
                            .error = attempts.error});
  }
  for (const std::string& name : plan.unavailable)
    add_violation(status, placement::Violation::Rule::kEndpointUnavailable, fmt::format("endpoint '{}'", name));
  for (const std::string& name : plan.drain_blocked)
    add_violation(status, placement::Violation::Rule::kDrainBlocked, fmt::format("endpoint '{}'", name));
  return {};
}

void ComputeController::attempt(state::Cluster& cluster, const ComputeMove& move, const placement::Policy& policy) {
  const std::string description = describe_compute_move(cluster.config, move);
  MutexLock lock(mutex_);
  attempts_[move.endpoint].move = move;
  attempts_[move.endpoint].is_running = true;
  lock.unlock();
  const Status done = control::perform_compute_move(cluster, move);
  const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, move.endpoint);
  // The endpoint is on another node than `move.to` if that one was full.
  const bool has_moved = move.from != move.to && endpoint && state::node_of(cluster.config, *endpoint) != move.from;
  if (has_moved || done) log::info("an endpoint has moved or started", {{"move", description}});
  metrics_.count_move(compute_move_name(move.kind), has_moved || done ? "finished" : "failed");

  lock.lock();
  if (has_moved && move.kind == ComputeMove::Kind::kFailOver)
    history_.record_failover(move.endpoint, monotonic_now(), policy);
  Attempts& attempts = attempts_[move.endpoint];
  if (done) {
    attempts_.erase(move.endpoint);
    return;
  }
  attempts.is_running = false;
  attempts.retry_at = monotonic_now() + compute_retry_delay(++attempts.failed);
  if (std::exchange(attempts.error, done.error().description()) != done.error().description())
    log::info("a move failed and will be retried", {{"move", description}, {"error", done.error()}});
}

}  // namespace helium::controller
