#include "control/placement/move_history.h"

#include <algorithm>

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

}  // namespace helium::placement
