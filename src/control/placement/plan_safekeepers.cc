// Places timelines on safekeepers.
//
// The newest safekeeper of a node is its *current* one, and only that one becomes a member of further timelines. The
// others are *surplus*: they hand over their timelines and are then retired. This serves a first machine with
// several safekeepers, and a node that needs a new id because its safekeeper is a former member of a timeline.

#include <algorithm>
#include <tuple>

#include "control/placement/move_history.h"
#include "control/placement/planning.h"

namespace helium::placement {
namespace {

class SafekeeperPlanner {
  using Copy = MemberView::Copy;
  using Kind = Move::Kind;
  using Reason = Move::Reason;
  using Rule = Violation::Rule;

 public:
  explicit SafekeeperPlanner(Planning& planning)
      : planning_(planning),
        policy_(planning.policy),
        sites_(planning.cluster, planning.cluster.safekeepers),
        is_mass_failure_(sites_.is_mass_failure(policy_)) {
    current_.reserve(sites_.all.size());
    for (auto site = sites_.all.rbegin(); site != sites_.all.rend(); ++site) {
      if (!site->daemon->is_spare && current_on(site->node) == nullptr) current_.push_back(&*site);
    }
  }

  void run() {
    const std::vector<TimelineView>& timelines = planning_.cluster.timelines;
    for (const Site& site : sites_.all) {
      if (site.health().is_down() && !site.node->health.is_down()) report({Rule::kSafekeeperDown, site.id()});
    }
    for (const TimelineView& timeline : timelines) count_load(timeline);
    for (const TimelineView& timeline : timelines) {
      if (timeline.is_being_created) continue;
      check_rules(timeline);
      if (timeline.in_progress)
        supervise(timeline, *timeline.in_progress);
      else if (!policy_.is_paused)
        tidy(timeline);
    }
    if (policy_.is_paused) return;
    std::vector<const TimelineView*> intact;
    intact.reserve(timelines.size());
    for (const bool is_running : {true, false}) {
      for (const TimelineView& timeline : timelines) {
        if (timeline.is_running != is_running || timeline.is_being_created || timeline.in_progress) continue;
        if (!repair(timeline) && are_present(timeline, 0)) intact.push_back(&timeline);
      }
    }
    for (const TimelineView* timeline : intact) {
      if (repairs_ == 0 && gradual_moves_ < policy_.gradual_moves_max) improve(*timeline);
    }
    retire_one();
  }

 private:
  struct Target {
    Site* site = nullptr;  // The current safekeeper of the chosen node.
    bool needs_new_id = false;
  };

  void report(Violation violation) { planning_.result.violations.push_back(violation); }
  void add(const TimelineView& timeline, Move move) {
    move.shard = timeline.id.tenant;
    move.timeline = timeline.id.timeline;
    planning_.result.moves.push_back(move);
  }

  Site* current_on(const NodeView* node) const {
    const auto found = std::ranges::find(current_, node, &Site::node);
    return found == current_.end() ? nullptr : *found;
  }
  bool is_surplus(const Site& site) const { return current_on(site.node) != &site; }

  // Returns true if all members other than `except` are up and have the timeline.
  bool are_present(const TimelineView& timeline, uint64_t except) {
    return std::ranges::all_of(timeline.members, [&](const MemberView& member) {
      return member.id == except || (member.copy == Copy::kPresent && sites_.is_up(member.id));
    });
  }
  // Returns true if all members that stay respond. If they are not a majority, the member that leaves must respond too.
  bool can_change(const TimelineView& timeline, uint64_t leaving) {
    return are_present(timeline, timeline.members.size() >= kMembersPerTimeline ? leaving : 0);
  }

  void count_load(const TimelineView& timeline) {
    const Move* move = timeline.in_progress ? &timeline.in_progress->move : nullptr;
    for (const MemberView& member : timeline.members) {
      Site* site = sites_.find(member.id);
      if (site != nullptr && (move == nullptr || move->is_abort || move->from != member.id)) ++site->load;
    }
    if (move == nullptr) return;
    if (Site* site = sites_.find(move->to); site != nullptr && !move->is_abort) ++site->load;
    // A change that cannot make progress must not keep other timelines waiting.
    if (timeline.in_progress->failed_attempts == 0) ++(move->is_gradual() ? gradual_moves_ : repairs_);
  }

  void check_rules(const TimelineView& timeline) {
    size_t copies = 0;
    bool shares_zone = false;
    for (const MemberView& member : timeline.members) {
      const Site* site = sites_.find(member.id);
      if (site == nullptr) continue;
      copies += !site->health().is_down() && member.copy != Copy::kLost && member.copy != Copy::kNotCreated;
      shares_zone |= crowding(timeline, member.id, *site->node) > 0;
    }
    if (copies <= timeline.members.size() / 2)
      report({Rule::kNoQuorum, 0, timeline.id});
    else if (copies < kMembersPerTimeline)
      report({Rule::kTooFewCopies, 0, timeline.id});
    if (shares_zone) report({Rule::kSharedZone, 0, timeline.id});
  }

  // Aborts a change whose newcomer has died, or that keeps failing.
  void supervise(const TimelineView& timeline, const MoveInProgress& change) {
    if (change.move.is_abort) return;
    const Site* newcomer = sites_.find(change.move.to);
    if (newcomer != nullptr && !newcomer->health().is_down() && change.failed_attempts < policy_.attempts_max) return;
    Move abort = change.move;
    abort.is_abort = true;
    add(timeline, abort);
  }

  void tidy(const TimelineView& timeline) {
    if (timeline.has_other_membership) return;
    for (const MemberView& member : timeline.members) {
      if (member.copy == Copy::kNotCreated && sites_.is_up(member.id))
        add(timeline, {.kind = Kind::kCreateCopy, .to = member.id});
    }
    // A later change may need a former member while a member is absent or outdated (docs/protocols/membership.md).
    if (timeline.has_outdated_member) return;
    for (const uint64_t id : timeline.stale_copies) {
      if (sites_.is_up(id) && are_present(timeline, 0)) add(timeline, {.kind = Kind::kRemoveCopy, .from = id});
    }
  }

  // Returns why the member must leave, or kNone.
  Reason urgent_reason(const MemberView& member) {
    const Site* site = sites_.find(member.id);
    if (site == nullptr) return Reason::kRemoved;
    if (policy_.replaces_safekeepers) {
      if (member.copy == Copy::kLost) return Reason::kLost;
      if (site->health().is_down() && site->health().silence >= policy_.replace_after && !is_mass_failure_)
        return Reason::kDown;
    }
    return site->node->is_draining ? Reason::kDraining : Reason::kNone;
  }

  // Returns true if the timeline has got a move, or waits for one.
  bool repair(const TimelineView& timeline) {
    if (timeline.has_other_membership) return end_unfinished_change(timeline);
    // Two members would stop commits when either fails, so a single one waits until there can be three.
    const auto is_usable = [](const Site* site) { return !site->node->is_draining && !site->health().is_down(); };
    const bool may_grow = timeline.members.size() > 1 ||
                          std::cmp_greater_equal(std::ranges::count_if(current_, is_usable), kMembersPerTimeline);
    if (may_grow && timeline.members.size() < kMembersPerTimeline && can_change(timeline, 0) &&
        begin_change(timeline, 0, Reason::kTooFew))
      return true;
    for (const MemberView& member : timeline.members) {
      const Reason reason = urgent_reason(member);
      if (reason != Reason::kNone && can_change(timeline, member.id) && begin_change(timeline, member.id, reason))
        return true;
      if (reason == Reason::kDraining && is_stuck(timeline, member.id))
        report({Rule::kDrainBlocked, sites_.find(member.id)->node->id, timeline.id});
    }
    // This comes last, so that a member which cannot store the membership does not delay its own replacement.
    const auto is_up = [&](const MemberView& member) { return member.copy != Copy::kLost && sites_.is_up(member.id); };
    return timeline.has_outdated_member &&
           std::cmp_greater(std::ranges::count_if(timeline.members, is_up), timeline.members.size() / 2) &&
           end_unfinished_change(timeline);
  }

  // An abort gives all members the same stable membership. Returns true, like repair().
  bool end_unfinished_change(const TimelineView& timeline) {
    if (repairs_ >= policy_.repairs_max) return true;
    ++repairs_;
    add(timeline, {.kind = Kind::kChangeMember, .is_abort = true});
    return true;
  }

  // Returns true if the member cannot leave until another member returns or a node is added.
  bool is_stuck(const TimelineView& timeline, uint64_t leaving) {
    const auto has_failed = [&](const MemberView& member) {
      const Site* site = sites_.find(member.id);
      return member.id != leaving && (site == nullptr || site->health().is_down() || member.copy == Copy::kLost);
    };
    const auto is_free = [&](const Site* site) {
      return !site->node->is_draining && !site->health().is_down() && !shares_node(timeline, leaving, *site->node);
    };
    return std::ranges::any_of(timeline.members, has_failed) || std::ranges::none_of(current_, is_free);
  }

  void improve(const TimelineView& timeline) {
    if (timeline.members.size() == 1) return;
    for (const Reason reason : {Reason::kZones, Reason::kSurplus, Reason::kBalance}) {
      // Surplus safekeepers leave first.
      for (const bool of_surplus : {true, false}) {
        for (const MemberView& member : timeline.members) {
          const Site& site = *sites_.find(member.id);
          if (is_surplus(site) != of_surplus) continue;
          if (reason == Reason::kZones && crowding(timeline, member.id, *site.node) == 0) continue;
          if (reason != Reason::kZones && of_surplus != (reason == Reason::kSurplus)) continue;
          if (begin_change(timeline, member.id, reason)) return;
        }
      }
    }
  }

  // Counts the members other than `except` in the node's zone. Those on the node itself count twice.
  size_t crowding(const TimelineView& timeline, uint64_t except, const NodeView& node) {
    size_t count = 0;
    for (const MemberView& member : timeline.members) {
      const Site* site = member.id == except ? nullptr : sites_.find(member.id);
      if (site != nullptr && site->node->zone == node.zone) count += site->node == &node ? 2 : 1;
    }
    return count;
  }
  bool shares_node(const TimelineView& timeline, uint64_t except, const NodeView& node) {
    return std::ranges::any_of(timeline.members, [&](const MemberView& member) {
      const Site* site = member.id == except ? nullptr : sites_.find(member.id);
      return site != nullptr && site->node == &node;
    });
  }

  // Each gradual move lowers the crowding of a timeline, the load of surplus safekeepers, or the differences between
  // the loads, and raises none that comes earlier in this list. That is why the moves end.
  Target choose_target(const TimelineView& timeline, uint64_t leaving, Reason reason) {
    const Site* old = sites_.find(leaving);
    const size_t old_crowding = old == nullptr ? 0 : crowding(timeline, leaving, *old->node);
    const bool is_broken = reason == Reason::kLost || reason == Reason::kDown;
    Target best;
    std::tuple<size_t, bool, bool, size_t, uint64_t> best_rank;
    for (Site* site : current_) {
      if (reason == Reason::kBalance && (site->load + 2 > old->load || !site->takes_work())) continue;
      const bool is_same_node = old != nullptr && old->node == site->node;
      if (site->node->is_draining || (!is_same_node && shares_node(timeline, leaving, *site->node))) continue;
      const bool is_member = timeline.has_member(site->id());
      if (is_member && !is_broken) continue;
      const bool needs_new_id = is_member || std::ranges::count(timeline.former_members, site->id()) > 0;
      if (needs_new_id &&
          (reason == Reason::kBalance || !planning_.history.new_safekeepers.is_due(site->node->id, planning_.now)))
        continue;
      const Health& health = site == old ? site->node->health : site->health();
      if (health.is_down() || health.is_held_back || health.has_wrong_clock) continue;
      const size_t new_crowding = crowding(timeline, leaving, *site->node);
      if (reason >= Reason::kZones && new_crowding + (reason == Reason::kZones) > old_crowding) continue;
      const std::tuple rank(new_crowding, needs_new_id, !health.is_up(), site->load, site->id());
      if (best.site != nullptr && best_rank < rank) continue;
      best = {site, needs_new_id};
      best_rank = rank;
    }
    return best;
  }

  // Returns false if there is no safekeeper that could take the member's place.
  bool begin_change(const TimelineView& timeline, uint64_t leaving, Reason reason) {
    const Target target = choose_target(timeline, leaving, reason);
    if (target.site == nullptr) return false;
    const Move move{.kind = Kind::kChangeMember, .reason = reason, .from = leaving, .to = target.site->id()};
    if (!move.is_gradual() && repairs_ >= policy_.repairs_max) return true;
    // If the health of the best target is unknown, wait for it. That takes only seconds.
    if (target.needs_new_id) {
      const Move addition{.kind = Kind::kAddSafekeeper, .to = target.site->node->id};
      std::vector<Move>& moves = planning_.result.moves;
      if (target.site->node->health.takes_work() && std::ranges::count(moves, addition) == 0) moves.push_back(addition);
    } else if (target.site->takes_work()) {
      add(timeline, move);
      ++(move.is_gradual() ? gradual_moves_ : repairs_);
      ++target.site->load;
      if (Site* old = sites_.find(leaving)) --old->load;
    }
    return true;
  }

  // Retires a safekeeper that nothing needs, if enough others remain for new timelines.
  void retire_one() {
    const auto is_used = [&](uint64_t id) {
      return std::ranges::any_of(planning_.cluster.timelines, [&](const TimelineView& timeline) {
        return timeline.has_member(id) || (timeline.in_progress && timeline.in_progress->move.to == id) ||
               (sites_.is_up(id) && std::ranges::count(timeline.stale_copies, id) > 0);
      });
    };
    for (const Site& site : sites_.all) {
      if (site.load > 0 || !is_surplus(site)) continue;
      const auto remains = [&](const Site& other) {
        return &other != &site && !other.daemon->is_spare && other.takes_work();
      };
      const Site* successor = current_on(site.node);
      if (successor == nullptr || !successor->health().is_up() || is_used(site.id()) ||
          static_cast<size_t>(std::ranges::count_if(sites_.all, remains)) < kMembersPerTimeline)
        continue;
      planning_.result.moves.push_back({.kind = Kind::kRetireSafekeeper, .from = site.id()});
      return;
    }
  }

  Planning& planning_;
  const Policy& policy_;
  Sites sites_;
  const bool is_mass_failure_;
  std::vector<Site*> current_;
  size_t repairs_ = 0, gradual_moves_ = 0;
};

}  // namespace

void plan_safekeepers(Planning& planning) { SafekeeperPlanner(planning).run(); }

}  // namespace helium::placement
