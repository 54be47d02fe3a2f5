#include "control/placement/plan_computes.h"

#include <algorithm>
#include <optional>
#include <tuple>
#include <utility>

namespace helium::placement {
namespace {

// A node in another zone than the pageserver counts as if it ran this many more endpoints.
constexpr size_t kOtherZoneLoad = 4;
// An endpoint leaves a node that has not reached its pageserver for this long. The delay is long because a move ends
// the endpoint's sessions.
constexpr Millis kBrokenLinkDelay{8000};

bool has_broken_link(const ComputeNodeView& node, const ComputeView& compute, Millis for_at_least = {}) {
  return std::ranges::any_of(compute.pageservers, [&](uint64_t id) {
    const auto found = node.unreachable_pageservers.find(id);
    return found != node.unreachable_pageservers.end() && found->second >= for_at_least;
  });
}

size_t count_compute_nodes(std::span<const ComputeNodeView> nodes) {
  return static_cast<size_t>(std::ranges::count_if(nodes, &ComputeNodeView::has_compute_role));
}

bool have_most_compute_nodes_just_failed(std::span<const ComputeNodeView> nodes, const Policy& policy) {
  size_t silent = 0, silent_for_long = 0;
  for (const ComputeNodeView& node : nodes) {
    if (!node.has_compute_role || node.health.is_up()) continue;
    ++silent;
    silent_for_long += node.health.silence >= policy.mass_failure_delay;
  }
  const size_t half = count_compute_nodes(nodes) / 2;
  return silent > half && silent_for_long <= half;
}

}  // namespace

bool is_compatible(const ComputeNodeView& node, const ComputeView& compute) {
  const auto platform = node.platforms.find(compute.pg_version);
  return node.has_compute_role && platform != node.platforms.end() &&
         (compute.platform.empty() || platform->second == compute.platform);
}

uint64_t choose_compute_node(std::span<const ComputeNodeView> nodes, const ComputeView& compute, Urgency urgency) {
  std::optional<std::tuple<bool, bool, bool, bool, bool, size_t, bool, uint64_t>> best;
  for (const ComputeNodeView& node : nodes) {
    if (node.id == compute.node || !node.health.is_up() || !is_compatible(node, compute)) continue;
    if (node.is_leaving() && urgency < Urgency::kAcceptsAny) continue;
    if (has_broken_link(node, compute) && urgency < Urgency::kAcceptsAny) continue;
    if (!node.health.takes_work() && urgency < Urgency::kAcceptsHeldBack) continue;
    const size_t load = node.load + (node.zone == compute.pageserver_zone ? 0 : kOtherZoneLoad);
    const std::tuple rank(has_broken_link(node, compute), compute.failed_nodes.contains(node.id),
                          node.unreachable_safekeepers > 0, node.is_leaving(), !node.health.takes_work(), load,
                          node.is_control, node.id);
    if (!best || rank < *best) best = rank;
  }
  return best ? std::get<7>(*best) : 0;
}

ComputePlan plan_computes(std::vector<ComputeNodeView> nodes, std::span<const ComputeView> computes,
                          const ComputeHistory& history, Millis now, const Policy& policy) {
  using enum ComputeMove::Kind;
  ComputePlan plan;
  const bool may_fail_over = !policy.is_paused && !have_most_compute_nodes_just_failed(nodes, policy);
  for (const ComputeNodeView& node : nodes) {
    if (may_fail_over && node.health.is_down()) plan.failed_nodes.insert(node.id);
  }
  const size_t urgent_max = policy.failovers_max + policy.repairs_max;
  auto in_progress = static_cast<size_t>(std::ranges::count_if(computes, &ComputeView::is_busy));
  const auto add = [&](ComputeMove::Kind kind, const ComputeView& compute, uint64_t to, size_t limit) {
    // A failover takes the place of a start, which might wait for storage for ever.
    if (kind != kFailOver || !compute.is_starting) {
      if (compute.is_busy || in_progress >= limit) return;
      ++in_progress;
    }
    plan.moves.push_back({kind, compute.name, compute.node, to});
    if (kind != kStart && to != 0 && compute.is_active()) ++std::ranges::find(nodes, to, &ComputeNodeView::id)->load;
  };
  // Plan the urgent moves first, so that a drain cannot delay them.
  std::vector<std::pair<const ComputeView*, Urgency>> to_drain;
  for (const ComputeView& compute : computes) {
    const auto node = std::ranges::find(nodes, compute.node, &ComputeNodeView::id);
    const bool is_removed = node == nodes.end();
    if (is_removed || (node->health.is_down() && compute.is_active())) {
      const bool may_leave = is_removed || (may_fail_over && history.is_due(compute.name, now));
      const bool needs_node = compute.is_active() && !compute.is_temporary;
      if (const uint64_t to = may_leave && needs_node ? choose_compute_node(nodes, compute, Urgency::kAcceptsAny) : 0)
        add(kFailOver, compute, to, urgent_max);
      else if (is_removed || (may_leave && compute.is_temporary))
        add(kRelease, compute, 0, policy.repairs_max);
      else if (needs_node)
        plan.unavailable.push_back(compute.name);
    } else if (compute.is_active() && !compute.is_temporary &&
               (compute.is_stuck || has_broken_link(*node, compute, kBrokenLinkDelay))) {
      // A clean stop would wait for storage, so this is a failover.
      const auto to =
          std::ranges::find(nodes, choose_compute_node(nodes, compute, Urgency::kAcceptsAny), &ComputeNodeView::id);
      if (may_fail_over && history.is_due(compute.name, now) && to != nodes.end() && !has_broken_link(*to, compute))
        add(kFailOver, compute, to->id, urgent_max);
      else {
        plan.unavailable.push_back(compute.name);
        if (compute.needs_start) add(kStart, compute, compute.node, urgent_max);
      }
    } else if (compute.needs_start) {
      if (node->health.is_up()) add(kStart, compute, compute.node, urgent_max);
    } else if (!compute.is_temporary && count_compute_nodes(nodes) > 1) {
      if (node->is_stopping && compute.is_running)
        to_drain.emplace_back(&compute, Urgency::kAcceptsHeldBack);
      else if (node->is_draining)
        to_drain.emplace_back(&compute, Urgency::kNone);
    }
  }
  for (const auto& [compute, urgency] : to_drain) {
    if (const uint64_t to = policy.is_paused ? 0 : choose_compute_node(nodes, *compute, urgency))
      add(kDrain, *compute, to, policy.repairs_max);
    else
      plan.drain_blocked.push_back(compute->name);
  }
  return plan;
}

}  // namespace helium::placement
