#include "control/controller/compute_controller.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/log.h"
#include "common/state/endpoint.h"
#include "control/controller/observation.h"
#include "control/core/computes/compute_moves.h"
#include "control/placement/move_history.h"
#include "control/store/endpoint_records.h"
#include "control/nodes/partial_failures.h"
#include "control/core/endpoints/wake_failures.h"

namespace helium::controller {
namespace {

using control::Assignment;
using placement::ComputeMove;
using placement::Millis;

// A start often fails at first, because the endpoint's pageserver is failing over at the same time.
constexpr Millis kQuickRetryDelay{200}, kComputeRetryDelayMax{30'000};
constexpr unsigned kQuickRetries = 20;
constexpr Millis kFailedNodeAvoidance{60'000};
// If a request to the object store has waited for this long, the store may be the reason why a read waits.
constexpr uint32_t kStoreSlowSeconds = 2;
// The number of sleeping endpoints of one node that a plan considers.
constexpr int64_t kSleepingPerPlanMax = 64;

// Returns true if the pageserver has been started repeatedly in the last minute, on a node that reaches the object
// store.
bool keeps_crashing(const state::PageserverConfig& pageserver, const nodes::RecentReports& reports) {
  const auto report = reports.find(pageserver.node);
  if (report == reports.end() || report->second.store_silent_seconds >= kStoreSlowSeconds) return false;
  return std::ranges::any_of(report->second.daemons, [&](const node::DaemonReport& each) {
    return each.name == fmt::format("pageserver-{}", pageserver.id) && each.recent_starts >= 2;
  });
}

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
                                                         const nodes::RecentReports& reports, Millis now) {
  // A node that gets no orders cannot wake its endpoints. It is not excluded, because those that cannot move still
  // serve.
  if (!nodes::is_unreachable_for_all(reports, node.id, fmt::format("node-{}", node.id)))
    unreachable_at_.erase(node.id);
  else if (now - unreachable_at_.try_emplace(node.id, now).first->second > placement::Policy().down_after)
    health.state = placement::Health::State::kDown;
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
    if (received == reports.end() || !view.health.is_up() || received->second.report.unreachable.empty()) continue;
    for (const placement::DaemonView& each : storage.safekeepers)
      view.unreachable_safekeepers +=
          each.health.is_up() && received->second.report.unreachable.contains(fmt::format("safekeeper-{}", each.id));
    for (const placement::DaemonView& pageserver : storage.pageservers) {
      // Do not require is_up(). The health of a pageserver can be unknown if the leader cannot reach it either.
      if (pageserver.health.is_down() ||
          !received->second.report.unreachable.contains(fmt::format("pageserver-{}", pageserver.id)))
        continue;
      const std::pair<state::NodeId, uint64_t> link(view.id, pageserver.id);
      link_broken_at_[link] = before.contains(link) ? before.at(link) : now;
      view.unreachable_pageservers[pageserver.id] = now - link_broken_at_[link];
    }
  }
}

std::vector<placement::WaitingEndpoint> ComputeController::find_waiting(const state::Cluster& cluster,
                                                                        const placement::ClusterView& storage,
                                                                        Millis now) {
  const nodes::RecentReports reports = reports_.recent();
  const auto can_write = [&](const std::vector<placement::DaemonView>& daemons, uint64_t id) {
    const auto found = std::ranges::find(daemons, id, &placement::DaemonView::id);
    return found != daemons.end() && found->health.is_up() && reports.contains(found->node) &&
           !reports.at(found->node).disk.is_full() && !reports.at(found->node).disk.is_slow;
  };
  std::map<std::pair<state::NodeId, std::string>, wire::EndpointHealth> healths;
  for (const auto& [id, report] : reports) {
    for (const auto& [name, health] : report.endpoints)
      if (health.commit_wait_seconds || health.page_wait_seconds || health.login_wait_seconds)
        healths[{id, name}] = health;
  }
  // Logins also wait while each start of the endpoint fails.
  for (const auto& [key, time] : control::find_exiting_agents()) {
    uint32_t& seconds = healths[key].login_wait_seconds;
    seconds = std::max(seconds, static_cast<uint32_t>(std::chrono::ceil<std::chrono::seconds>(time).count()));
  }
  for (const auto& [name, attempts] : attempts_) {
    if (attempts.failed >= 3 && attempts.move.kind == ComputeMove::Kind::kStart)
      healths[{attempts.move.to, name}].login_wait_seconds =
          static_cast<uint32_t>((now - attempts.first_failure_at) / std::chrono::seconds(1));
  }
  std::vector<placement::WaitingEndpoint> waiting;
  for (const auto& [key, health] : healths) {
    const auto& [node, name] = key;
    const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, name);
    const state::TimelineConfig* const timeline =
        endpoint ? cluster.config.find_timeline({endpoint->tenant, endpoint->timeline}) : nullptr;
    if (timeline == nullptr || state::node_of(cluster.config, *endpoint) != node) continue;
    const ShardId shard = cluster.config.shard_by_number(endpoint->tenant, health.page_wait_shard);
    const state::PageserverConfig pageserver = cluster.config.pageserver_of(shard);
    const auto is_healthy = [&](const state::ShardConfig& each) {
      return !each.moving_to && can_write(storage.pageservers, each.pageserver) &&
             reports.at(cluster.config.find_pageserver(each.pageserver)->node).store_silent_seconds < kStoreSlowSeconds;
    };
    const auto& shards = cluster.config.find_tenant(endpoint->tenant)->shards;
    const bool has_pageserver = std::ranges::all_of(shards, is_healthy);
    const auto members =
        std::ranges::count_if(timeline->members, [&](uint64_t id) { return can_write(storage.safekeepers, id); });
    const bool has_quorum = timeline->members.empty() || 2 * members > std::ssize(timeline->members);
    // With sandboxes, the safekeepers hold commits back for a pageserver that lags.
    const bool has_safekeepers = has_quorum && (has_pageserver || !cluster.config.isolation.enabled);
    const bool does_pageserver_crash = has_quorum && keeps_crashing(pageserver, reports) &&
                                       std::ranges::all_of(shards, [&](const state::ShardConfig& each) {
                                         return each.pageserver == pageserver.id ? !each.moving_to : is_healthy(each);
                                       });
    const auto unreachable = std::ranges::count_if(timeline->members, [&](uint64_t id) {
      return reports.contains(node) && reports.at(node).unreachable.contains(fmt::format("safekeeper-{}", id));
    });
    using std::chrono::seconds;
    // Only a primary can tell a pageserver that hangs from one that catches up.
    waiting.push_back({name, shard, node, pageserver.id, seconds(health.commit_wait_seconds),
                       seconds(endpoint->is_primary() ? health.page_wait_seconds : 0),
                       seconds(health.login_wait_seconds), has_safekeepers, has_pageserver,
                       !link_broken_at_.contains({node, pageserver.id}),
                       2 * unreachable <= std::ssize(timeline->members), does_pageserver_crash});
  }
  return waiting;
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
      std::erase_if(found, [&](const Assignment& each) {
        return !stuck_.endpoints.contains(each.name) && !each.needs_start && !each.is_moving;
      });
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
    view.is_stuck = stuck_.endpoints.contains(name);
    view.is_starting =
        view.is_busy && !assignment.is_moving &&
        (attempts->second.move.kind == ComputeMove::Kind::kStart || attempts->second.move.from != view.node);
    for (const placement::ComputeNodeView& node : nodes)
      if (!failed_nodes_.is_due({name, node.id}, now)) view.failed_nodes.insert(node.id);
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
  const nodes::RecentReports reports = reports_.recent();
  std::map<state::NodeId, placement::Health> healths;
  for (const placement::NodeView& each : storage.nodes) {
    const state::NodeConfig* const node = cluster.config.find_node(each.id);
    if (node == nullptr || !control::may_run_endpoints(*node)) continue;
    const placement::Health health = healths[each.id] = health_for_computes(*node, each.health, reports, now);
    const auto platforms = watch_.platforms_of(each.id);
    control::ComputeNodeRecord& record =
        records[each.id] = {health.is_up(), health.is_down(), health.takes_work(), each.is_stopping};
    if (platforms || stored.contains(each.id)) record.platforms = platforms ? *platforms : stored.at(each.id).platforms;
    record.is_silent = each.health.is_down();
    status.is_settled &= platforms || health.is_down();
  }
  HELIUM_ASSIGN(std::vector<placement::ComputeNodeView> views, control::view_compute_nodes(cluster, records));
  for (placement::ComputeNodeView& view : views) view.health = healths[view.id];
  add_broken_links(views, storage, now);

  const MutexLock lock(mutex_);
  stuck_ = stalls_.judge(now, find_waiting(cluster, storage, now));
  HELIUM_ASSIGN(const std::vector<placement::ComputeView> computes, view_computes(cluster, records, views));
  const placement::ComputePlan plan = placement::plan_computes(views, computes, history_, now, policy);
  for (const std::string& name : plan.unavailable) history_.on_waiting(name, now, policy);
  for (const uint64_t id : plan.failed_nodes) records[id].has_failed = true;
  // Store the health first. The orders of the moves then do not wait for a node that is down.
  if (records != stored) HELIUM_TRY(cluster.state().put({control::compute_nodes_document(records)}));
  for (const ComputeMove& move : plan.moves) {
    Attempts& attempts = attempts_[move.endpoint];
    if (attempts.is_running && move.kind == ComputeMove::Kind::kStart) continue;
    if (attempts.move.to != move.to) attempts = {};
    attempts.move = move;
    if (move.kind == ComputeMove::Kind::kFailOver && stuck_.endpoints.contains(move.endpoint))
      failed_nodes_.add({move.endpoint, move.from}, now, kFailedNodeAvoidance);
    engine_.start_task({"endpoint moves"}, fmt::format("{} {} {}", move.endpoint, move.from, move.to),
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
    history_.record_failover(move.endpoint, last_failover_at_ = monotonic_now(), policy);
  if (!attempts_.contains(move.endpoint) || attempts_[move.endpoint].move.to != move.to)
    return;  // A failover has superseded it.
  Attempts& attempts = attempts_[move.endpoint];
  if (done) {
    attempts_.erase(move.endpoint);
    return;
  }
  attempts.is_running = false;
  if (attempts.failed == 0) attempts.first_failure_at = monotonic_now();
  if (!has_moved && move.kind == ComputeMove::Kind::kFailOver)
    failed_nodes_.add({move.endpoint, move.to}, monotonic_now(), kFailedNodeAvoidance);
  attempts.retry_at = monotonic_now() + compute_retry_delay(++attempts.failed);
  if (std::exchange(attempts.error, done.error().description()) != done.error().description())
    log::info("a move failed and will be retried", {{"move", description}, {"error", done.error()}});
}

}  // namespace helium::controller
