// What the planner remembers of its earlier moves, and what it returns. These are plain values.

#pragma once

#include <map>

#include "control/placement/cluster_view.h"
#include <set>

namespace helium::placement {

struct Violation {
  // The comments name the fields that identify the object.
  enum class Rule {
    kNodeDown,           // id
    kWrongClock,         // id of the node
    kSafekeeperDown,     // id. The node is not down.
    kPageserverDown,     // id. The node is not down.
    kNoQuorum,           // timeline
    kTooFewCopies,       // timeline
    kSharedZone,         // timeline
    kTenantUnavailable,  // shard
    kNoSecondary,        // shard
    kRepeatedFailover,   // shard
    kDrainBlocked,       // id of the node. There is one violation for each timeline or shard that cannot leave.
    kMassFailure,
    kPaused,
    kEndpointUnavailable,  // See plan_computes().
  };
  Rule rule = Rule::kNodeDown;
  uint64_t id = 0;
  TenantTimelineId timeline{};
  ShardId shard{};
};

struct Plan {
  std::vector<Move> moves;
  std::vector<Violation> violations;
};

// Remembers until when the next move of each object must wait.
template <typename Key>
class Delays {
 public:
  void add(const Key& key, Millis now, Millis delay) {
    std::erase_if(ends_, [now](const auto& each) { return each.second <= now; });
    ends_[key] = now + delay;
  }
  bool is_due(const Key& key, Millis now) const { return !ends_.contains(key) || ends_.at(key) <= now; }
  bool are_all_due(Millis now) const {
    return std::ranges::all_of(ends_, [now](const auto& each) { return each.second <= now; });
  }

 private:
  std::map<Key, Millis> ends_;
};

// Delays a shard or an endpoint that has failed over twice within the policy's window. It may be what crashes nodes.
template <typename Key>
class FailoverDelays : public Delays<Key> {
 public:
  void record_failover(const Key& key, Millis now, const Policy& policy) {
    std::erase_if(series_, [now](const auto& each) { return each.second.end <= now; });
    Series& series = series_[key];
    const Millis delay = series.count == 0 ? Millis() : policy.failover_window * (1 << std::min(series.count - 1, 4u));
    this->add(key, now, delay);
    series = {series.count + 1, now + policy.failover_window};
  }

  // Call it while the object needs a failover that has to wait, so that the wait does not count as a time without
  // failures.
  void on_waiting(const Key& key, Millis now, const Policy& policy) {
    if (const auto found = series_.find(key); found != series_.end() && now < found->second.end)
      found->second.end = now + policy.failover_window;
  }

 private:
  struct Series {
    unsigned count = 0;
    Millis end{};
  };
  std::map<Key, Series> series_;
};

// The delays that recent moves of storage cause. They are not stored, so a restart of the control plane ends them.
struct MoveHistory {
  FailoverDelays<ShardId> failovers;
  Delays<ShardId> migrations;
  // The pageservers at which a shard was stuck. They still look healthy, so nothing shows when they have recovered.
  Delays<uint64_t> stuck_pageservers;
  // The targets at which the shard's latest failover has failed, once for each time.
  std::map<ShardId, std::multiset<uint64_t>> failed_targets;
  Delays<uint64_t> new_safekeepers;  // By node.
  // By safekeeper. Without this delay, a disk that keeps losing data would get new safekeepers without end, and an
  // aborted replacement would begin again at once.
  Delays<uint64_t> replacements;

  // Call it for each move that has been stored.
  void record(const Move& move, Millis now, const Policy& policy) {
    if (move.kind == Move::Kind::kAddSafekeeper) new_safekeepers.add(move.to, now, policy.new_safekeeper_interval);
    if (move.kind == Move::Kind::kReplaceSafekeeper) {
      for (const uint64_t id : {move.from, move.to}) replacements.add(id, now, policy.new_safekeeper_interval);
    }
    if (move.kind != Move::Kind::kFailOver) return;
    if (move.reason == Move::Reason::kTargetFailed)
      failed_targets[move.shard].insert(move.from);
    else
      failed_targets.erase(move.shard);
    if (move.reason == Move::Reason::kStuck) stuck_pageservers.add(move.from, now, 10 * policy.return_delay);
    if (move.reason == Move::Reason::kCalledOff) migrations.add(move.shard, now, policy.migration_retry_delay);
    if (move.reason == Move::Reason::kDown || move.reason == Move::Reason::kStuck)
      failovers.record_failover(move.shard, now, policy);
  }
  bool delays_any_move(Millis now) const {
    return !failovers.are_all_due(now) || !migrations.are_all_due(now) || !new_safekeepers.are_all_due(now) ||
           !replacements.are_all_due(now) || !stuck_pageservers.are_all_due(now);
  }
};

}  // namespace helium::placement
