// Places shards and their secondaries on pageservers.

#include <algorithm>
#include <span>
#include <tuple>

#include "control/placement/move_history.h"
#include "control/placement/planning.h"

namespace helium::placement {
namespace {

// Each secondary begins with downloads, so they are assigned a few at a time.
constexpr size_t kNewSecondariesPerPlan = 8;

class PageserverPlanner {
  using Kind = Move::Kind;
  using Reason = Move::Reason;
  using Rule = Violation::Rule;

 public:
  explicit PageserverPlanner(Planning& planning)
      : planning_(planning),
        policy_(planning.policy),
        sites_(planning.cluster, planning.cluster.pageservers),
        is_mass_failure_(sites_.is_mass_failure(policy_)) {}

  void run() {
    const std::vector<ShardView>& shards = planning_.cluster.shards;
    for (const Site& site : sites_.all) {
      if (site.health().is_down() && !site.node->health.is_down()) report({Rule::kPageserverDown, site.id()});
    }
    for (const ShardView& shard : shards) count_load(shard);
    std::vector<const ShardView*> at_rest;
    at_rest.reserve(shards.size());
    for (const bool is_running : {true, false}) {
      for (const ShardView& shard : shards) {
        if (shard.is_running != is_running) continue;
        check_secondary(shard);
        if (!handle_failure(shard) && !shard.in_progress && shard.moving_to == 0) at_rest.push_back(&shard);
      }
    }
    if (is_delayed_) report({Rule::kMassFailure});
    if (policy_.is_paused) return;
    std::erase_if(at_rest, [&](const ShardView* shard) { return drain(*shard); });
    std::erase_if(at_rest, [&](const ShardView* shard) { return spread(*shard); });
    for (Site& site : sites_.all) {
      if (site.daemon->is_filling && takes_shards(site)) fill(site, at_rest);
    }
    for (const ShardView* shard : at_rest) {
      place_secondary(*shard);
      for (const uint64_t id : shard->left_at) {
        if (sites_.is_up(id)) add({.kind = Kind::kDropTenant, .shard = shard->id, .from = id});
      }
    }
    remove_unused();
  }

 private:
  void report(Violation violation) { planning_.result.violations.push_back(violation); }
  void report(Rule rule, const ShardView& shard, uint64_t id = 0) {
    report({rule, id, {shard.id.tenant, {}}, shard.id});
  }
  void add(const Move& move) { planning_.result.moves.push_back(move); }

  void count(const Move& move) {
    ++(move.kind == Kind::kFailOver ? failovers_ : move.is_gradual() ? gradual_moves_ : drains_);
  }
  void count_load(const ShardView& shard) {
    if (Site* site = sites_.find(shard.destination())) ++site->load;
    if (Site* site = sites_.find(shard.secondary)) ++site->secondaries;
    // A move that keeps failing must not keep other shards waiting.
    if (shard.in_progress && shard.in_progress->failed_attempts == 0) count(shard.in_progress->move);
  }
  void begin(const ShardView& shard, Kind kind, Reason reason, uint64_t from, Site& to) {
    add({.kind = kind, .reason = reason, .shard = shard.id, .from = from, .to = to.id()});
    count(planning_.result.moves.back());
    if (Site* previous = sites_.find(shard.destination())) --previous->load;
    ++to.load;
    new_destinations_[&shard] = to.id();
  }

  // Returns all shards of the shard's tenant.
  std::span<const ShardView> siblings_of(const ShardView& shard) const {
    const ShardView *last = &shard, *const last_of_all = &planning_.cluster.shards.back();
    while (last != last_of_all && last[1].id.number != 0) ++last;
    return {&shard - shard.id.number, last + 1};
  }
  // Returns how many other shards of the tenant the pageserver has when all moves have finished.
  size_t siblings_at(const ShardView& shard, uint64_t pageserver) const {
    return std::ranges::count_if(siblings_of(shard), [&](const ShardView& each) {
      if (&each == &shard) return false;
      const auto planned = new_destinations_.find(&each);
      return (planned != new_destinations_.end() ? planned->second : each.destination()) == pageserver;
    });
  }

  // A pageserver at which a shard was stuck gets none for a time. A return delay of 0 ends that at once, like the delay
  // for a node that has returned.
  bool takes_shards(const Site& site) const {
    return site.takes_work() &&
           (policy_.return_delay == Millis() || planning_.history.stuck_pageservers.is_due(site.id(), planning_.now));
  }

  bool is_dead(uint64_t id) {
    const Site* site = sites_.find(id);
    return site == nullptr || site->health().is_down();
  }

  // Returns true if a pageserver that the shard needs has failed.
  bool handle_failure(const ShardView& shard) {
    const uint64_t destination = shard.destination();
    const bool keeps_failing = shard.in_progress && shard.in_progress->failed_attempts >= policy_.attempts_max;
    if ((is_dead(destination) || keeps_failing) && destination != shard.pageserver && sites_.is_up(shard.pageserver)) {
      // The old pageserver attaches the shard again, so that a late attach at the destination is refused.
      begin(shard, Kind::kFailOver, Reason::kCalledOff, destination, *sites_.find(shard.pageserver));
      return true;
    }
    if (is_dead(destination)) {
      if (is_dead(shard.pageserver)) report(Rule::kTenantUnavailable, shard);
      fail_over(shard, destination);
      return true;
    }
    if (shard.in_progress && shard.in_progress->move.kind == Kind::kFailOver) {
      if (is_dead(shard.pageserver)) report(Rule::kTenantUnavailable, shard);
      const Reason reason = shard.in_progress->move.reason;
      if (is_dead(shard.pageserver) || reason == Reason::kStuck || reason == Reason::kTargetFailed)
        try_another_target(shard, keeps_failing);
      return true;
    }
    if (shard.is_stuck && !shard.in_progress && shard.moving_to == 0 && !policy_.is_paused) {
      if (!planning_.history.failovers.is_due(shard.id, planning_.now))
        report(Rule::kRepeatedFailover, shard);
      else if (Site* target = choose_target(shard, destination);
               target != nullptr && failovers_ < policy_.failovers_max)
        begin(shard, Kind::kFailOver, Reason::kStuck, destination, *target);
      return true;
    }
    // A migration waits for its source, so it becomes a failover if the source dies or the migration cannot end.
    const uint64_t source = shard.in_progress ? shard.in_progress->move.from : shard.pageserver;
    if (!is_dead(source) && !(keeps_failing && destination == shard.pageserver)) return false;
    if (sites_.is_up(destination)) begin(shard, Kind::kFailOver, Reason::kNone, source, *sites_.find(destination));
    return true;
  }

  size_t failures_at(const ShardView& shard, uint64_t id) const {
    const auto found = planning_.history.failed_targets.find(shard.id);
    return shard.in_progress && found != planning_.history.failed_targets.end() ? found->second.count(id) : 0;
  }

  void try_another_target(const ShardView& shard, bool keeps_failing) {
    const uint64_t from = shard.destination();
    const auto& failed = planning_.history.failed_targets;
    const size_t failures = failed.contains(shard.id) ? std::min<size_t>(failed.at(shard.id).size(), 6) : 0;
    const bool is_overdue = shard.in_progress->age >= policy_.failover_timeout * (1 << failures);
    if (policy_.is_paused || !(is_overdue || (keeps_failing && failures_at(shard, from) == 0))) return;
    if (Site* target = choose_target(shard, from)) begin(shard, Kind::kFailOver, Reason::kTargetFailed, from, *target);
  }

  void fail_over(const ShardView& shard, uint64_t from) {
    const bool is_removed = sites_.find(from) == nullptr;
    if (policy_.is_paused) return;
    if (!is_removed && is_mass_failure_) {
      is_delayed_ = true;
    } else if (!is_removed && !planning_.history.failovers.is_due(shard.id, planning_.now)) {
      report(Rule::kRepeatedFailover, shard);
    } else if (Site* target = choose_target(shard, from); target != nullptr && failovers_ < policy_.failovers_max) {
      begin(shard, Kind::kFailOver, is_removed ? Reason::kRemoved : Reason::kDown, from, *target);
    }
  }

  // Returns the shard's secondary if that takes work, and otherwise the least loaded pageserver that does. If none
  // does, it returns one that has just returned or is draining, which is better than an outage.
  Site* choose_target(const ShardView& shard, uint64_t from) {
    const auto rank = [&](const Site& site) {
      return std::tuple(failures_at(shard, site.id()), !site.takes_work(), !takes_shards(site),
                        site.id() != shard.secondary, siblings_at(shard, site.id()), site.load);
    };
    return sites_.best([from](const Site& site) { return site.id() != from && site.can_serve(); }, rank);
  }

  bool may_migrate(const ShardView& shard) {
    return !shard.is_busy && sites_.is_up(shard.pageserver) &&
           planning_.history.migrations.is_due(shard.id, planning_.now);
  }

  // Returns true if it begins a migration.
  bool drain(const ShardView& shard) {
    const NodeView& node = *sites_.find(shard.pageserver)->node;
    if (node.is_stopping) return leave_stopping_node(shard);
    if (!node.is_draining) return false;
    if (std::ranges::all_of(sites_.all, [](const Site& s) { return s.node->is_draining || s.health().is_down(); }))
      report(Rule::kDrainBlocked, shard, node.id);
    Site* target = choose_target(shard, shard.pageserver);
    if (target == nullptr || !target->takes_work() || drains_ >= policy_.repairs_max || !may_migrate(shard))
      return false;
    begin(shard, Kind::kMigrate, Reason::kDraining, shard.pageserver, *target);
    return true;
  }

  // In a rolling restart, all other nodes may have only just returned. They are still better than a failover.
  bool leave_stopping_node(const ShardView& shard) {
    const auto rank = [&](const Site& site) {
      return std::tuple(site.node->is_draining, site.id() != shard.secondary, !site.takes_work(),
                        siblings_at(shard, site.id()), site.load);
    };
    Site* best = sites_.best([](const Site& site) { return !site.node->is_stopping && site.can_serve(); }, rank);
    if (best == nullptr || drains_ >= policy_.repairs_max || !may_migrate(shard)) return false;
    begin(shard, Kind::kMigrate, Reason::kDraining, shard.pageserver, *best);
    return true;
  }

  // Moves the shard to a pageserver that has fewer shards of its tenant, also after a failover, because a tenant is
  // split to use several pageservers. Shard 0 stays. Returns true if it begins a migration.
  bool spread(const ShardView& shard) {
    if (shard.id.number == 0 || failovers_ + drains_ > 0 || gradual_moves_ >= policy_.gradual_moves_max) return false;
    const auto rank = [&](const Site& site) {
      return std::tuple(siblings_at(shard, site.id()), site.id() != shard.secondary, site.load);
    };
    Site* best = sites_.best([this](const Site& site) { return takes_shards(site); }, rank);
    if (best == nullptr || siblings_at(shard, best->id()) >= siblings_at(shard, shard.pageserver) ||
        !may_migrate(shard))
      return false;
    begin(shard, Kind::kMigrate, Reason::kSpread, shard.pageserver, *best);
    return true;
  }

  // Moves one shard from the most loaded pageserver to a new one. Other pageservers never take shards for balance, so
  // nothing moves back after a failover or after an operator's migration.
  void fill(Site& site, std::vector<const ShardView*>& at_rest) {
    if (std::ranges::none_of(sites_.all, [&](const Site& other) { return other.load >= site.load + 2; })) {
      if (failovers_ + drains_ + gradual_moves_ == 0) add({.kind = Kind::kFinishFilling, .to = site.id()});
      return;
    }
    if (failovers_ + drains_ > 0 || gradual_moves_ >= policy_.gradual_moves_max) return;
    const auto rank = [&](const ShardView* shard) {
      // spread() would undo a move to a pageserver with more shards of the tenant.
      const bool stays_spread = siblings_at(*shard, site.id()) <= siblings_at(*shard, shard->pageserver);
      const size_t load = stays_spread && may_migrate(*shard) ? sites_.find(shard->pageserver)->load : 0;
      return std::tuple(load, shard->secondary == site.id(), !shard->is_running);
    };
    const auto chosen = std::ranges::max_element(at_rest, {}, rank);
    if (chosen == at_rest.end() || std::get<0>(rank(*chosen)) < site.load + 2) return;
    begin(**chosen, Kind::kMigrate, Reason::kBalance, (*chosen)->pageserver, site);
    at_rest.erase(chosen);
  }

  void check_secondary(const ShardView& shard) {
    const Site *attached = sites_.find(shard.pageserver), *secondary = sites_.find(shard.secondary);
    if (is_dead(shard.secondary) || (attached != nullptr && attached->node->zone == secondary->node->zone))
      report(Rule::kNoSecondary, shard);
  }

  void place_secondary(const ShardView& shard) {
    const NodeView& home = *sites_.find(shard.pageserver)->node;
    const auto is_allowed = [&](const Site& site) { return site.node != &home && !site.node->is_draining; };
    const auto shares_zone = [&](const Site& site) { return site.node->zone == home.zone; };
    Site* old = sites_.find(shard.secondary);
    const bool may_stay = old != nullptr && is_allowed(*old);
    const bool has_failed = may_stay && old->health().is_down() && old->health().silence >= policy_.replace_after;
    if (may_stay && !has_failed && !shares_zone(*old)) return;
    const auto rank = [&](const Site& site) {
      return std::tuple(shares_zone(site), siblings_at(shard, site.id()) > 0, site.load + site.secondaries);
    };
    Site* best = sites_.best([&](const Site& site) { return is_allowed(site) && site.takes_work(); }, rank);
    if (may_stay && (best == nullptr || (!has_failed && shares_zone(*best)))) return;
    // A pageserver must give up its stale shard before it can be the secondary.
    if (best != nullptr && std::ranges::count(shard.left_at, best->id()) > 0) best = nullptr;
    const uint64_t chosen = best == nullptr ? 0 : best->id();
    if (chosen == shard.secondary || (chosen == 0 && may_stay) || new_secondaries_ >= kNewSecondariesPerPlan) return;
    ++new_secondaries_;
    if (best != nullptr) ++best->secondaries;
    add({.kind = Kind::kSetSecondary, .shard = shard.id, .from = shard.secondary, .to = chosen});
  }

  void remove_unused() {
    for (const DaemonView& daemon : planning_.cluster.pageservers) {
      const auto needs_it = [&](const ShardView& shard) {
        return shard.pageserver == daemon.id || shard.moving_to == daemon.id || shard.destination() == daemon.id;
      };
      if (sites_.find(daemon.id) == nullptr && std::ranges::none_of(planning_.cluster.shards, needs_it))
        add({.kind = Kind::kRemovePageserver, .from = daemon.id});
    }
  }

  Planning& planning_;
  const Policy& policy_;
  Sites sites_;
  std::map<const ShardView*, uint64_t> new_destinations_;  // The targets of the moves that this plan begins.
  const bool is_mass_failure_;
  bool is_delayed_ = false;  // True if a failover waits because of the mass failure.
  size_t failovers_ = 0, drains_ = 0, gradual_moves_ = 0, new_secondaries_ = 0;
};

}  // namespace

void plan_pageservers(Planning& planning) { PageserverPlanner(planning).run(); }

}  // namespace helium::placement
