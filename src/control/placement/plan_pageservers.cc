// Places tenants and their secondaries on pageservers.

#include <algorithm>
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
    const std::vector<TenantView>& tenants = planning_.cluster.tenants;
    for (const Site& site : sites_.all) {
      if (site.health().is_down() && !site.node->health.is_down()) report({Rule::kPageserverDown, site.id()});
    }
    for (const TenantView& tenant : tenants) count_load(tenant);
    std::vector<const TenantView*> at_rest;
    at_rest.reserve(tenants.size());
    for (const bool is_running : {true, false}) {
      for (const TenantView& tenant : tenants) {
        if (tenant.is_running != is_running) continue;
        check_secondary(tenant);
        if (!handle_failure(tenant) && !tenant.in_progress && tenant.moving_to == 0) at_rest.push_back(&tenant);
      }
    }
    if (is_delayed_) report({Rule::kMassFailure});
    if (policy_.is_paused) return;
    std::erase_if(at_rest, [&](const TenantView* tenant) { return drain(*tenant); });
    for (Site& site : sites_.all) {
      if (site.daemon->is_filling && site.takes_work()) fill(site, at_rest);
    }
    for (const TenantView* tenant : at_rest) {
      place_secondary(*tenant);
      for (const uint64_t id : tenant->left_at) {
        if (sites_.is_up(id)) add({.kind = Kind::kDropTenant, .tenant = tenant->id, .from = id});
      }
    }
    remove_unused();
  }

 private:
  void report(Violation violation) { planning_.result.violations.push_back(violation); }
  void report(Rule rule, const TenantView& tenant, uint64_t id = 0) { report({rule, id, {tenant.id, {}}}); }
  void add(const Move& move) { planning_.result.moves.push_back(move); }

  void count(const Move& move) {
    ++(move.kind == Kind::kFailOver ? failovers_ : move.is_gradual() ? gradual_moves_ : drains_);
  }
  void count_load(const TenantView& tenant) {
    if (Site* site = sites_.find(tenant.destination())) ++site->load;
    if (Site* site = sites_.find(tenant.secondary)) ++site->secondaries;
    // A move that keeps failing must not keep other tenants waiting.
    if (tenant.in_progress && tenant.in_progress->failed_attempts == 0) count(tenant.in_progress->move);
  }
  void begin(const TenantView& tenant, Kind kind, Reason reason, uint64_t from, Site& to) {
    add({.kind = kind, .reason = reason, .tenant = tenant.id, .from = from, .to = to.id()});
    count(planning_.result.moves.back());
    if (Site* previous = sites_.find(tenant.destination())) --previous->load;
    ++to.load;
  }

  bool is_dead(uint64_t id) {
    const Site* site = sites_.find(id);
    return site == nullptr || site->health().is_down();
  }

  // Returns true if a pageserver that the tenant needs has failed.
  bool handle_failure(const TenantView& tenant) {
    const uint64_t destination = tenant.destination();
    const bool keeps_failing = tenant.in_progress && tenant.in_progress->failed_attempts >= policy_.attempts_max;
    if ((is_dead(destination) || keeps_failing) && destination != tenant.pageserver &&
        sites_.is_up(tenant.pageserver)) {
      // The old pageserver attaches the tenant again, so that a late attach at the destination is refused.
      begin(tenant, Kind::kFailOver, Reason::kCalledOff, destination, *sites_.find(tenant.pageserver));
      return true;
    }
    if (is_dead(destination)) {
      if (is_dead(tenant.pageserver)) report(Rule::kTenantUnavailable, tenant);
      fail_over(tenant, destination);
      return true;
    }
    if (tenant.in_progress && tenant.in_progress->move.kind == Kind::kFailOver) {
      if (is_dead(tenant.pageserver)) report(Rule::kTenantUnavailable, tenant);
      if (is_dead(tenant.pageserver)) try_another_target(tenant, keeps_failing);
      return true;
    }
    if (tenant.is_stuck && !tenant.in_progress && tenant.moving_to == 0 && !policy_.is_paused) {
      if (!planning_.history.failovers.is_due(tenant.id, planning_.now))
        report(Rule::kRepeatedFailover, tenant);
      else if (Site* target = choose_target(tenant, destination);
               target != nullptr && failovers_ < policy_.failovers_max)
        begin(tenant, Kind::kFailOver, Reason::kStuck, destination, *target);
      return true;
    }
    // A migration waits for its source, so it becomes a failover if the source dies or the migration cannot end.
    const uint64_t source = tenant.in_progress ? tenant.in_progress->move.from : tenant.pageserver;
    if (!is_dead(source) && !(keeps_failing && destination == tenant.pageserver)) return false;
    if (sites_.is_up(destination)) begin(tenant, Kind::kFailOver, Reason::kNone, source, *sites_.find(destination));
    return true;
  }

  size_t failures_at(const TenantView& tenant, uint64_t id) const {
    const auto found = planning_.history.failed_targets.find(tenant.id);
    return tenant.in_progress && found != planning_.history.failed_targets.end() ? found->second.count(id) : 0;
  }

  void try_another_target(const TenantView& tenant, bool keeps_failing) {
    const uint64_t from = tenant.destination();
    const auto& failed = planning_.history.failed_targets;
    const size_t failures = failed.contains(tenant.id) ? std::min<size_t>(failed.at(tenant.id).size(), 6) : 0;
    const bool is_overdue = tenant.in_progress->age >= policy_.failover_timeout * (1 << failures);
    if (policy_.is_paused || !(is_overdue || (keeps_failing && failures_at(tenant, from) == 0))) return;
    if (Site* target = choose_target(tenant, from))
      begin(tenant, Kind::kFailOver, Reason::kTargetFailed, from, *target);
  }

  void fail_over(const TenantView& tenant, uint64_t from) {
    const bool is_removed = sites_.find(from) == nullptr;
    if (policy_.is_paused) return;
    if (!is_removed && is_mass_failure_) {
      is_delayed_ = true;
    } else if (!is_removed && !planning_.history.failovers.is_due(tenant.id, planning_.now)) {
      report(Rule::kRepeatedFailover, tenant);
    } else if (Site* target = choose_target(tenant, from); target != nullptr && failovers_ < policy_.failovers_max) {
      begin(tenant, Kind::kFailOver, is_removed ? Reason::kRemoved : Reason::kDown, from, *target);
    }
  }

  // Returns the tenant's secondary if that takes work, and otherwise the least loaded pageserver that does. If none
  // does, it returns one that has just returned or is draining, which is better than an outage.
  Site* choose_target(const TenantView& tenant, uint64_t from) {
    const auto rank = [&](const Site& site) {
      return std::tuple(failures_at(tenant, site.id()), !site.takes_work(), site.id() != tenant.secondary, site.load);
    };
    return sites_.best([from](const Site& site) { return site.id() != from && site.can_serve(); }, rank);
  }

  bool may_migrate(const TenantView& tenant) {
    return !tenant.is_busy && sites_.is_up(tenant.pageserver) &&
           planning_.history.migrations.is_due(tenant.id, planning_.now);
  }

  // Returns true if it begins a migration.
  bool drain(const TenantView& tenant) {
    const NodeView& node = *sites_.find(tenant.pageserver)->node;
    if (node.is_stopping) return leave_stopping_node(tenant);
    if (!node.is_draining) return false;
    if (std::ranges::all_of(sites_.all, [](const Site& s) { return s.node->is_draining || s.health().is_down(); }))
      report(Rule::kDrainBlocked, tenant, node.id);
    Site* target = choose_target(tenant, tenant.pageserver);
    if (target == nullptr || !target->takes_work() || drains_ >= policy_.repairs_max || !may_migrate(tenant))
      return false;
    begin(tenant, Kind::kMigrate, Reason::kDraining, tenant.pageserver, *target);
    return true;
  }

  // In a rolling restart, all other nodes may have only just returned. They are still better than a failover.
  bool leave_stopping_node(const TenantView& tenant) {
    const auto rank = [&](const Site& site) {
      return std::tuple(site.node->is_draining, site.id() != tenant.secondary, !site.takes_work(), site.load);
    };
    Site* best = sites_.best([](const Site& site) { return !site.node->is_stopping && site.can_serve(); }, rank);
    if (best == nullptr || drains_ >= policy_.repairs_max || !may_migrate(tenant)) return false;
    begin(tenant, Kind::kMigrate, Reason::kDraining, tenant.pageserver, *best);
    return true;
  }

  // Moves one tenant from the most loaded pageserver to a new one. Other pageservers never take tenants for balance, so
  // nothing moves back after a failover or after an operator's migration.
  void fill(Site& site, std::vector<const TenantView*>& at_rest) {
    if (std::ranges::none_of(sites_.all, [&](const Site& other) { return other.load >= site.load + 2; })) {
      if (failovers_ + drains_ + gradual_moves_ == 0) add({.kind = Kind::kFinishFilling, .to = site.id()});
      return;
    }
    if (failovers_ + drains_ > 0 || gradual_moves_ >= policy_.gradual_moves_max) return;
    const auto rank = [&](const TenantView* tenant) {
      const size_t load = may_migrate(*tenant) ? sites_.find(tenant->pageserver)->load : 0;
      return std::tuple(load, tenant->secondary == site.id(), !tenant->is_running);
    };
    const auto chosen = std::ranges::max_element(at_rest, {}, rank);
    if (chosen == at_rest.end() || std::get<0>(rank(*chosen)) < site.load + 2) return;
    begin(**chosen, Kind::kMigrate, Reason::kBalance, (*chosen)->pageserver, site);
    at_rest.erase(chosen);
  }

  void check_secondary(const TenantView& tenant) {
    const Site *attached = sites_.find(tenant.pageserver), *secondary = sites_.find(tenant.secondary);
    if (is_dead(tenant.secondary) || (attached != nullptr && attached->node->zone == secondary->node->zone))
      report(Rule::kNoSecondary, tenant);
  }

  void place_secondary(const TenantView& tenant) {
    const NodeView& home = *sites_.find(tenant.pageserver)->node;
    const auto is_allowed = [&](const Site& site) { return site.node != &home && !site.node->is_draining; };
    const auto shares_zone = [&](const Site& site) { return site.node->zone == home.zone; };
    Site* old = sites_.find(tenant.secondary);
    const bool may_stay = old != nullptr && is_allowed(*old);
    const bool has_failed = may_stay && old->health().is_down() && old->health().silence >= policy_.replace_after;
    if (may_stay && !has_failed && !shares_zone(*old)) return;
    const auto rank = [&](const Site& site) { return std::pair(shares_zone(site), site.load + site.secondaries); };
    Site* best = sites_.best([&](const Site& site) { return is_allowed(site) && site.takes_work(); }, rank);
    if (may_stay && (best == nullptr || (!has_failed && shares_zone(*best)))) return;
    // A pageserver must give up its stale tenant before it can be the secondary.
    if (best != nullptr && std::ranges::count(tenant.left_at, best->id()) > 0) best = nullptr;
    const uint64_t chosen = best == nullptr ? 0 : best->id();
    if (chosen == tenant.secondary || (chosen == 0 && may_stay) || new_secondaries_ >= kNewSecondariesPerPlan) return;
    ++new_secondaries_;
    if (best != nullptr) ++best->secondaries;
    add({.kind = Kind::kSetSecondary, .tenant = tenant.id, .from = tenant.secondary, .to = chosen});
  }

  void remove_unused() {
    for (const DaemonView& daemon : planning_.cluster.pageservers) {
      const auto needs_it = [&](const TenantView& tenant) {
        return tenant.pageserver == daemon.id || tenant.moving_to == daemon.id || tenant.destination() == daemon.id;
      };
      if (sites_.find(daemon.id) == nullptr && std::ranges::none_of(planning_.cluster.tenants, needs_it))
        add({.kind = Kind::kRemovePageserver, .from = daemon.id});
    }
  }

  Planning& planning_;
  const Policy& policy_;
  Sites sites_;
  const bool is_mass_failure_;
  bool is_delayed_ = false;  // True if a failover waits because of the mass failure.
  size_t failovers_ = 0, drains_ = 0, gradual_moves_ = 0, new_secondaries_ = 0;
};

}  // namespace

void plan_pageservers(Planning& planning) { PageserverPlanner(planning).run(); }

}  // namespace helium::placement
