#include "control/placement/plan.h"

#include <algorithm>

#include "control/placement/planning.h"

namespace helium::placement {
namespace {

template <typename Key>
bool is_due(const std::map<Key, Millis>& times, const Key& key, Millis now) {
  const auto found = times.find(key);
  return found == times.end() || found->second <= now;
}

}  // namespace

void MoveHistory::record(const Move& move, Millis now, const Policy& policy) {
  if (move.kind == Move::Kind::kAddSafekeeper) next_safekeeper_[move.to] = now + policy.new_safekeeper_interval;
  if (move.kind != Move::Kind::kFailOver) return;
  std::erase_if(last_failover_, [&](const auto& each) { return now - each.second >= policy.failover_window; });
  for (auto* times : {&next_failover_, &next_migration_})
    std::erase_if(*times, [&](const auto& each) { return each.second <= now; });
  if (move.reason == Move::Reason::kCalledOff) next_migration_[move.tenant] = now + policy.migration_retry_delay;
  if (move.reason != Move::Reason::kDown) return;
  if (last_failover_.contains(move.tenant)) next_failover_[move.tenant] = now + policy.failover_window;
  last_failover_[move.tenant] = now;
}

bool MoveHistory::may_fail_over(const TenantId& tenant, Millis now) const {
  return is_due(next_failover_, tenant, now);
}

bool MoveHistory::may_migrate(const TenantId& tenant, Millis now) const { return is_due(next_migration_, tenant, now); }

bool MoveHistory::may_add_safekeeper(uint64_t node, Millis now) const { return is_due(next_safekeeper_, node, now); }

bool MoveHistory::delays_any_move(Millis now) const {
  const auto is_later = [now](const auto& each) { return each.second > now; };
  return std::ranges::any_of(next_failover_, is_later) || std::ranges::any_of(next_migration_, is_later) ||
         std::ranges::any_of(next_safekeeper_, is_later);
}

bool has_stayed_healthy(const ClusterView& earlier, const ClusterView& later) {
  const auto is_same = [](auto one, const auto& other) {
    one.health.silence = other.health.silence;
    return one == other && one.health.takes_work();
  };
  return std::ranges::equal(earlier.nodes, later.nodes, is_same) &&
         std::ranges::equal(earlier.safekeepers, later.safekeepers, is_same) &&
         std::ranges::equal(earlier.pageservers, later.pageservers, is_same);
}

Sites::Sites(const ClusterView& cluster, const std::vector<DaemonView>& daemons) {
  all.reserve(daemons.size());
  for (const DaemonView& daemon : daemons) {
    const auto node = std::ranges::find(cluster.nodes, daemon.node, &NodeView::id);
    if (node != cluster.nodes.end()) all.push_back({&daemon, &*node});
  }
}

Site* Sites::find(uint64_t id) {
  const auto found = std::ranges::lower_bound(all, id, {}, &Site::id);
  return found != all.end() && found->id() == id ? &*found : nullptr;
}

bool Sites::is_up(uint64_t id) {
  const Site* site = find(id);
  return site != nullptr && site->health().is_up();
}

bool Sites::is_mass_failure(const Policy& policy) const {
  size_t nodes = 0, silent = 0, silent_for_long = 0;
  for (const Site& site : all) {
    bool is_first = true, has_daemon_up = false;
    Millis silence = Millis::max();
    for (const Site& other : all) {
      if (other.node != site.node) continue;
      is_first &= other.id() >= site.id();
      has_daemon_up |= other.health().is_up();
      silence = std::min(silence, other.health().silence);
    }
    if (!is_first) continue;
    ++nodes;
    silent += !has_daemon_up;
    silent_for_long += !has_daemon_up && silence >= policy.mass_failure_delay;
  }
  return silent > nodes / 2 && silent_for_long <= nodes / 2;
}

Plan plan(const ClusterView& cluster, const MoveHistory& history, Millis now, const Policy& policy) {
  Planning planning{cluster, history, now, policy};
  std::vector<Violation>& violations = planning.result.violations;
  if (policy.is_paused) violations.push_back({Violation::Rule::kPaused});
  for (const NodeView& node : cluster.nodes) {
    if (node.health.is_down())
      violations.push_back({Violation::Rule::kNodeDown, node.id});
    else if (node.health.has_wrong_clock)
      violations.push_back({Violation::Rule::kWrongClock, node.id});
  }
  plan_pageservers(planning);
  plan_safekeepers(planning);
  return std::move(planning.result);
}

}  // namespace helium::placement
