// A seeded model that runs the real Detector and plan() against simulated nodes, faults and restarts of the controller.
//
// A schedule has a phase with faults and a phase without. The model checks each move against its own record of what the
// control plane has observed. At the end it checks that redundancy is back and that the moves have stopped. Membership
// changes and attaches are reduced to their durable steps. src/safekeeper/sim tests the protocol itself.
//
// HELIUM_PLACEMENT_SEED=N runs one schedule and prints its moves.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstdlib>
#include <future>
#include <string>

#include "common/base/testing/sanitized.h"
#include "control/placement/move_history.h"
#include "control/placement/plan.h"

namespace helium::placement {
namespace {

using namespace std::chrono_literals;

// The rules of the model. They are the real ones with shorter times, so that a schedule needs few steps.
constexpr Policy kModelPolicy{.suspect_after = 2s,
                              .down_after = 3s,
                              .pause_after = 2s,
                              .return_delay = 2s,
                              .failures_forgotten_after = 10s,
                              .replace_after = 7s,
                              .mass_failure_delay = 6s,
                              .failover_window = 12s,
                              .new_safekeeper_interval = 8s,
                              .migration_retry_delay = 4s,
                              .failovers_max = 2,
                              .repairs_max = 2,
                              .gradual_moves_max = 1};

// A planted bug changes the policy, falsifies the input of plan(), or leaves out a step of a move.
enum class Planted {
  kNone,
  kJudgesTooSoon,
  kReplacesTooSoon,
  kNoReturnDelay,
  kNoMassFailureDelay,
  kNoFailoverLimit,
  kNoNewSafekeeperLimit,
  kNotGradual,
  kMovesBack,
  kIgnoresClocks,
  kIgnoresDiskErrors,
  kIgnoresPauses,
  kForgetsFormerMembers,
  kIgnoresOtherMembers,
  kChangesTwoMembers,
  kNeverAborts,
  kIntentNotStored,
  kCallOffWithoutAttach,
  kAttachWithoutAssignment,
  kTrustsStoredMembers,
  kIgnoresLostCopies,
  kKeepsStaleTenants,
  kKeepsStaleCopies,
  kFormerOwnerReturnsNotFound,
  kDoesNotSpread,
  kCount
};

Policy policy_with(Planted bug) {
  Policy policy = kModelPolicy;
  if (bug == Planted::kJudgesTooSoon) policy.down_after = 2s;
  if (bug == Planted::kReplacesTooSoon) policy.replace_after = 0s;
  if (bug == Planted::kNoReturnDelay) policy.return_delay = 0s;
  if (bug == Planted::kNoMassFailureDelay) policy.mass_failure_delay = 0s;
  if (bug == Planted::kNoFailoverLimit) policy.failover_window = 0s;
  if (bug == Planted::kNoNewSafekeeperLimit) policy.new_safekeeper_interval = 0s;
  if (bug == Planted::kNotGradual) policy.gradual_moves_max = 100;
  if (bug == Planted::kIgnoresClocks) policy.clock_error_max = 1000h;
  if (bug == Planted::kIgnoresPauses) policy.pause_after = 1000h;
  return policy;
}

using IdSet = uint64_t;  // Bit N stands for the daemon with id N.
constexpr IdSet bit(uint64_t id) { return id == 0 ? 0 : IdSet{1} << id; }
constexpr bool has_most(IdSet members, IdSet present) {
  return std::popcount(members & present) > std::popcount(members) / 2;
}

class Schedule {
  using Kind = Move::Kind;
  using Reason = Move::Reason;
  using Copy = MemberView::Copy;
  static constexpr size_t kNodesMax = 5, kTimelines = 3, kTenants = 4;
  static constexpr uint32_t kNewShards = 3;  // A split adds them to the last tenant.
  static constexpr Millis kLongAgo = -1000s;

 public:
  Schedule(uint64_t seed, Planted bug, bool is_traced = false)
      : random_(seed << 32), bug_(bug), policy_(policy_with(bug)), is_traced_(is_traced) {}

  // Returns the first broken invariant, or an empty string.
  std::string run() {
    set_up();
    for (int step = 0; step < 28 && error_.empty(); ++step) {
      if (one_in(2)) inject_fault();
      if (one_in(20)) split_or_cancel();
      tick(1s);
    }
    // A node that is down for good stays down. All other faults end.
    for (Machine& each : machines_) each = {.is_dead = each.is_dead, .reported_wrong_clock = each.reported_wrong_clock};
    pageserver_down_until_ = {};
    const Millis faults_ended = now_;
    for (last_move_at_ = now_; now_ - last_move_at_ < 20s && error_.empty();) {
      tick(2s);
      require(now_ - faults_ended < 300s, "the moves do not stop");
    }
    check_final_state();
    return error_;
  }

  std::array<size_t, 12> moves_by_kind{};

 private:
  // What is true, as opposed to what the control plane has stored in cluster_.
  struct Machine {
    Millis down_until{}, cut_off_until{}, disk_error_until{}, wrong_clock_until{};
    bool is_dead = false;
    bool reported_wrong_clock = false;
  };
  struct Wal {
    IdSet members = 0, new_members = 0;  // new_members is not empty while the membership is joint.
    IdSet copies = 0, confirmed = 0, former = 0;
  };
  struct Claim {
    uint64_t owner = 0, assignment = 0, last_order = 0;
    IdSet held_by = 0, failed_on = 0;
    std::array<uint64_t, kNodesMax + 1> late_attach{};  // By pageserver: the assignment of an order that it has queued.
    std::array<Millis, 2> failovers{kLongAgo, kLongAgo};
    uint64_t requested_purges = 0, finished_purges = 0, executed_purges = 0;
  };
  // What the control plane has observed of a daemon since it started.
  struct Observed {
    Millis silence{}, returned_at = kLongAgo;
    bool was_down = false, was_up = false;
  };

  uint64_t below(uint64_t limit) {  // SplitMix64, which gives the same numbers on every platform.
    uint64_t z = random_ += 0x9E3779B97F4A7C15;
    z = (z ^ z >> 30) * 0xBF58476D1CE4E5B9;
    z = (z ^ z >> 27) * 0x94D049BB133111EB;
    return (z ^ z >> 31) % limit;
  }
  bool one_in(uint64_t count) { return below(count) == 0; }
  void require(bool holds, const char* broken) {
    if (!holds && error_.empty()) error_ = fmt::format("{} at {} s", broken, now_.count() / 1000);
  }

  // -- The cluster. Pageserver N is on node N. --
  void set_up() {
    join();
    for (int extra = 0; extra < 2; ++extra) add_safekeeper(1);
    for (uint8_t i = 0; i < kTenants; ++i) {
      cluster_.shards.push_back({.id = TenantId{{static_cast<uint8_t>(i + 1)}}, .pageserver = 1, .is_running = i > 1});
      claims_[i] = {.owner = 1, .held_by = bit(1)};
    }
    for (uint64_t count = below(kNodesMax); count > 0; --count) join();
    for (uint8_t i = 0; i < kTimelines; ++i) {
      // A timeline is from the time of one machine, or was created on the nodes.
      const IdSet members = cluster_.nodes.size() >= 3 && !one_in(3) ? bit(3) | bit(4) | bit(5) : 0b1110;
      const IdSet confirmed = one_in(4) ? members & (members - 1) : members;
      wals_[i] = {.members = members, .copies = confirmed, .confirmed = confirmed};
      cluster_.timelines.push_back({.id = {cluster_.shards[i].id.tenant, TimelineId{{1}}}, .is_running = i > 1});
      store_members(i);
    }
  }
  void join() {
    const uint64_t id = ++last_node_;
    cluster_.nodes.push_back({id, static_cast<uint32_t>(one_in(5) ? below(3) : (id - 1) % 3)});
    cluster_.pageservers.push_back({.id = id, .node = id, .is_filling = id > 1});
    add_safekeeper(id);
  }
  void add_safekeeper(uint64_t node) {
    require(last_safekeeper_ < 60, "safekeepers are added without end");
    cluster_.safekeepers.push_back({++last_safekeeper_, node});
    node_of_[last_safekeeper_] = node;
  }
  void store_members(size_t i) {
    cluster_.timelines[i].members.clear();
    for (IdSet rest = wals_[i].members; rest != 0; rest &= rest - 1)
      cluster_.timelines[i].members.push_back({static_cast<uint64_t>(std::countr_zero(rest))});
  }
  static IdSet stored_members(const TimelineView& timeline) {
    IdSet members = 0;
    for (const MemberView& each : timeline.members) members |= bit(each.id);
    return members;
  }
  NodeView* find_node(uint64_t id) {
    for (NodeView& each : cluster_.nodes) {
      if (each.id == id) return &each;
    }
    return nullptr;
  }
  IdSet safekeepers_on(uint64_t node) const {
    IdSet ids = 0;
    for (const DaemonView& each : cluster_.safekeepers) ids |= each.node == node ? bit(each.id) : 0;
    return ids;
  }

  // -- Faults --
  // Data may be lost for good only while each timeline keeps a majority.
  bool may_lose(IdSet lost) const {
    for (uint64_t node = 1; node <= last_node_; ++node) lost |= machines_[node].is_dead ? safekeepers_on(node) : 0;
    return std::ranges::all_of(wals_, [&](const Wal& wal) {
      return wal.new_members == 0 && has_most(wal.members, wal.copies & ~lost & ~removed_);
    });
  }

  void inject_fault() {
    const uint64_t node = cluster_.nodes[below(cluster_.nodes.size())].id;
    const Millis until = now_ + std::chrono::seconds(1 + below(12));
    Machine& machine = machines_[node];
    const uint64_t fault = below(16);
    if (is_traced_) fmt::print("{} s: fault {} on node {} until {}\n", now_ / 1s, fault, node, until / 1s);
    switch (fault) {
      case 0:
      case 1: machine.down_until = node == 1 ? Millis() : until; break;
      case 2: machine.cut_off_until = until; break;
      case 3:
        for (uint64_t other = 2; other <= last_node_; ++other)
          machines_[other].cut_off_until = one_in(4) ? Millis() : until;
        break;
      case 4: machine.disk_error_until = until; break;
      case 5:
        // One wrong clock can be identified only among several right ones.
        if (cluster_.nodes.size() >= 3 && std::ranges::all_of(machines_, [&](const Machine& each) {
              return each.wrong_clock_until <= now_ && !each.reported_wrong_clock;
            }))
          machine.wrong_clock_until = node == 1 ? Millis() : until;
        break;
      case 6:
      case 7: pageserver_down_until_[cluster_.shards[below(2)].pageserver] = now_ + 5s; break;
      case 8:
        if (last_node_ < kNodesMax) join();
        break;
      case 9: find_node(node)->is_draining ^= true; break;
      case 10:
        if (node == 1 || !may_lose(safekeepers_on(node))) break;
        machine.is_dead = true;
        if (one_in(2)) break;
        removed_ |= safekeepers_on(node);
        std::erase_if(cluster_.safekeepers, [&](const DaemonView& each) { return each.node == node; });
        std::erase_if(cluster_.nodes, [&](const NodeView& each) { return each.id == node; });
        break;
      case 11:
      case 12: {
        const IdSet lost = std::bit_floor(safekeepers_on(node));
        if (!may_lose(lost)) break;
        for (Wal& wal : wals_) wal.copies &= ~(lost & wal.members);
        break;
      }
      case 13: change_members_behind_the_state(below(kTimelines), std::bit_floor(safekeepers_on(node))); break;
      case 14: restart_controller(); break;
      default:
        now_ += 10s;  // The control plane is paused. Afterwards, reports may take a moment to arrive.
        listening_since_ = now_ + 1s;
        was_paused_ = true;
        for (Machine& each : machines_)
          each.cut_off_until = std::max(each.cut_off_until, now_ + Millis(1000 * below(3)));
    }
  }

  // The new shards begin on one pageserver, as if no other had responded. Their ids differ from those of a canceled
  // split.
  void split_or_cancel() {
    if (cluster_.shards.size() > kTenants) return cluster_.shards.resize(kTenants);
    ++splits_;
    for (uint32_t number = 1; number <= kNewShards; ++number) {
      claims_[cluster_.shards.size()] = {.owner = 1, .held_by = bit(1)};
      cluster_.shards.push_back({.id = {cluster_.shards.back().id.tenant, number, splits_}, .pageserver = 1});
    }
  }

  // An earlier leader finishes a change, or the state is restored from before one.
  void change_members_behind_the_state(size_t i, IdSet added) {
    Wal& wal = wals_[i];
    const IdSet leaving = wal.members & -wal.members;
    if (cluster_.timelines[i].in_progress || wal.members != stored_members(cluster_.timelines[i]) ||
        (wal.members & wal.copies & reachable_) != wal.members ||
        (added & reachable_ & ~wal.members & ~wal.former) == 0)
      return;
    wal.members ^= leaving | added;
    wal.copies ^= leaving | added;
    wal.former |= leaving;
  }

  void restart_controller() {
    detector_ = {};
    history_ = {};
    reports_.clear();
    observed_safekeepers_ = {};
    observed_pageservers_ = {};
    added_at_ = filled_with(kLongAgo);
    listening_since_ = now_ + 1s;
    was_paused_ = true;
    for (Claim& claim : claims_) claim.failovers = {kLongAgo, kLongAgo};
    const auto restart = [&](std::optional<MoveInProgress>& each) {
      if (each) each->failed_attempts = 0;
      if (bug_ == Planted::kIntentNotStored) each.reset();
    };
    for (TimelineView& each : cluster_.timelines) restart(each.in_progress);
    for (ShardView& each : cluster_.shards) restart(each.in_progress);
  }
  static std::array<Millis, kNodesMax + 1> filled_with(Millis value) {
    std::array<Millis, kNodesMax + 1> times;
    times.fill(value);
    return times;
  }

  // -- One step of time --
  void tick(Millis step) {
    now_ += step;
    deliver_reports(std::exchange(was_paused_, false) ? Millis() : step);
    for (size_t i = 0; i < kTimelines; ++i) advance_change(i);
    for (size_t i = 0; i < cluster_.shards.size(); ++i) advance_shard(i);
    survey();
    const Plan planned = bug_ == Planted::kNone ? plan(cluster_, history_, now_, policy_)
                                                : plan(falsified_view(), history_, now_, policy_);
    for (const Move& move : planned.moves) execute(move);
    last_violations_ = planned.violations.size();
    for (size_t i = 0; i < kTimelines; ++i) {
      if (cluster_.timelines[i].in_progress) last_move_at_ = now_;
      require(has_most(wals_[i].members, wals_[i].copies), "most members of a timeline have lost its WAL");
    }
  }

  void observe(Observed& observed, bool is_good, Millis listened) {
    observed.silence = is_good ? Millis() : observed.silence + listened;
    if (is_good && observed.was_down && observed.was_up) observed.returned_at = now_;
    observed.was_up |= is_good;
    observed.was_down = !is_good && (observed.was_down || is_down(observed));
  }
  bool is_down(const Observed& observed) const {
    return std::min(observed.silence, now_ - listening_since_) >= kModelPolicy.down_after;
  }

  void deliver_reports(Millis listened) {
    watched_.clear();
    reachable_ = reachable_pageservers_ = 0;
    for (const NodeView& node : cluster_.nodes) {
      Machine& machine = machines_[node.id];
      const bool is_running = !machine.is_dead && machine.down_until <= now_;
      const bool reports = is_running && machine.cut_off_until <= now_;
      const bool has_disk = machine.disk_error_until <= now_, has_pageserver = pageserver_down_until_[node.id] <= now_;
      Report unsent;
      Report* report = &unsent;
      if (reports) {
        const auto found = std::ranges::find(reports_, node.id, &Report::node);
        report = found != reports_.end() ? &*found : &reports_.emplace_back(Report{node.id});
        report->received_at = now_;
        report->clock_offset = machine.wrong_clock_until > now_ ? -2min : 0min;
        report->has_disk_error = !has_disk && bug_ != Planted::kIgnoresDiskErrors;
        report->healthy.clear();
        if (has_pageserver) report->healthy.push_back({Subject::Kind::kPageserver, node.id});
        machine.reported_wrong_clock = machine.wrong_clock_until > now_;
      }
      watched_.push_back({{Subject::Kind::kNode, node.id}, node.id});
      watched_.push_back({{Subject::Kind::kPageserver, node.id}, node.id});
      observe(observed_pageservers_[node.id], reports && has_disk && has_pageserver, listened);
      if (is_running && has_disk && has_pageserver) reachable_pageservers_ |= bit(node.id);
      for (const DaemonView& each : cluster_.safekeepers) {
        if (each.node != node.id) continue;
        watched_.push_back({{Subject::Kind::kSafekeeper, each.id}, node.id});
        observe(observed_safekeepers_[each.id], reports && has_disk, listened);
        if (reports) report->healthy.push_back(watched_.back().subject);
        if (is_running && has_disk) reachable_ |= bit(each.id);
      }
    }
    detector_.update(now_, watched_, reports_, policy_);
    for (NodeView& each : cluster_.nodes) each.health = detector_.health({Subject::Kind::kNode, each.id});
    for (DaemonView& each : cluster_.safekeepers) each.health = detector_.health({Subject::Kind::kSafekeeper, each.id});
    for (DaemonView& each : cluster_.pageservers) each.health = detector_.health({Subject::Kind::kPageserver, each.id});
  }

  void survey() {
    for (size_t i = 0; i < kTimelines; ++i) {
      TimelineView& timeline = cluster_.timelines[i];
      const Wal& wal = wals_[i];
      for (MemberView& each : timeline.members) {
        each.copy = (wal.confirmed & bit(each.id)) == 0 ? Copy::kNotCreated
                    : (reachable_ & bit(each.id)) == 0  ? Copy::kUnknown
                    : (wal.copies & bit(each.id)) == 0  ? Copy::kLost
                                                        : Copy::kPresent;
      }
      const IdSet stored = stored_members(timeline);
      timeline.has_other_membership =
          (wal.new_members != 0 || wal.members != stored) && (stored & wal.copies & reachable_) != 0;
      timeline.stale_copies.clear();
      for (const uint64_t id : timeline.former_members) {
        if ((wal.copies & reachable_ & bit(id)) != 0) timeline.stale_copies.push_back(id);
      }
    }
  }

  ClusterView falsified_view() const {
    ClusterView view = cluster_;
    for (TimelineView& timeline : view.timelines) {
      if (bug_ == Planted::kForgetsFormerMembers) timeline.former_members.clear();
      if (bug_ == Planted::kChangesTwoMembers) timeline.in_progress.reset();
      if (bug_ == Planted::kNeverAborts && timeline.in_progress) timeline.in_progress->move.is_abort = true;
      if (bug_ == Planted::kTrustsStoredMembers) timeline.has_other_membership = false;
      if (bug_ == Planted::kKeepsStaleCopies) timeline.stale_copies.clear();
      for (MemberView& each : timeline.members) {
        if (bug_ == Planted::kIgnoresOtherMembers && each.copy == Copy::kUnknown) each.copy = Copy::kPresent;
        if (bug_ == Planted::kIgnoresLostCopies && each.copy == Copy::kLost) each.copy = Copy::kUnknown;
      }
    }
    for (DaemonView& each : view.pageservers) each.is_filling |= bug_ == Planted::kMovesBack;
    for (ShardView& shard : view.shards) {
      if (bug_ == Planted::kKeepsStaleTenants) shard.left_at.clear();
    }
    return view;
  }

  // -- The steps of moves. Each follows from durable state, so a restart continues them. --
  void advance_change(size_t i) {
    TimelineView& timeline = cluster_.timelines[i];
    if (!timeline.in_progress || one_in(4)) return;
    const Move move = timeline.in_progress->move;
    Wal& wal = wals_[i];
    const IdSet voters = wal.copies & reachable_, newcomer = bit(move.to);
    const bool is_done = wal.new_members == 0 && (move.is_abort || (wal.members & newcomer) != 0);
    const bool is_valid = move.from == 0 || (wal.members & bit(move.from)) != 0;
    if (!has_most(wal.members, voters) || (wal.new_members != 0 && !has_most(wal.new_members, voters)) ||
        (!is_done && !move.is_abort && (!is_valid || (reachable_ & newcomer) == 0))) {
      if (bug_ != Planted::kNeverAborts && one_in(3)) ++timeline.in_progress->failed_attempts;
    } else if (is_done) {
      const IdSet former = (stored_members(timeline) | newcomer) & ~wal.members;
      for (IdSet rest = former; rest != 0; rest &= rest - 1)
        timeline.former_members.push_back(static_cast<uint64_t>(std::countr_zero(rest)));
      wal.former |= former;
      wal.confirmed |= wal.members & ~stored_members(timeline);
      store_members(i);
      timeline.in_progress.reset();
    } else if (move.is_abort) {
      wal.new_members = 0;
    } else if (wal.new_members == 0) {
      wal.new_members = (wal.members & ~bit(move.from)) | newcomer;
      wal.copies |= newcomer;
    } else {
      wal.members = std::exchange(wal.new_members, 0);
      wal.copies &= ~(bit(move.from) & reachable_);
    }
  }

  void attach(Claim& claim, uint64_t pageserver, uint64_t assignment) {
    if (assignment < claim.assignment && bug_ != Planted::kAttachWithoutAssignment) return;
    claim.owner = pageserver;
    claim.assignment = assignment;
    claim.held_by |= bit(pageserver);
  }

  // The operation repeats its request to the pageserver that the state names, until it gets a final response.
  void advance_purge(size_t i) {
    Claim& claim = claims_[i];
    const uint64_t addressed = cluster_.shards[i].pageserver;
    if (now_ < 28s) ++claim.requested_purges;
    if ((reachable_pageservers_ & bit(addressed)) == 0) return;
    if (claim.owner == addressed) claim.executed_purges = claim.requested_purges;
    if (claim.owner == addressed || bug_ == Planted::kFormerOwnerReturnsNotFound)
      claim.finished_purges = claim.requested_purges;
    require(claim.finished_purges == claim.executed_purges, "a purge has finished, but its data remains");
  }

  void advance_shard(size_t i) {
    ShardView& shard = cluster_.shards[i];
    Claim& claim = claims_[i];
    for (uint64_t id = 1; id <= last_node_; ++id) {
      if (claim.late_attach[id] != 0 && (reachable_pageservers_ & bit(id)) != 0)
        attach(claim, id, std::exchange(claim.late_attach[id], 0));
    }
    advance_purge(i);
    if (!shard.in_progress)
      return require(shard.moving_to != 0 || claim.owner == shard.pageserver, "a shard was taken from its owner");
    last_move_at_ = now_;
    if (one_in(4)) return;
    const Move move = shard.in_progress->move;
    const auto leave = [&](uint64_t id) {
      if (std::ranges::count(shard.left_at, id) == 0) shard.left_at.push_back(id);
    };
    if (shard.pageserver == move.to && shard.moving_to == 0) {
      shard.in_progress.reset();
    } else if (shard.moving_to != move.to) {  // This is ShardConfig::begin_move().
      if (shard.moving_to != 0 && shard.moving_to != shard.pageserver) leave(shard.moving_to);
      std::erase(shard.left_at, move.to);
      shard.moving_to = move.to;
    } else if (move.reason == Reason::kCalledOff && bug_ == Planted::kCallOffWithoutAttach) {
      shard.moving_to = 0;
    } else if ((reachable_pageservers_ & bit(move.to)) == 0) {
      claim.late_attach[move.to] = ++claim.last_order;
      ++shard.in_progress->failed_attempts;
    } else {
      attach(claim, move.to, ++claim.last_order);
      if (shard.pageserver != move.to) leave(std::exchange(shard.pageserver, move.to));
      // A migration then waits for its source.
      if (move.kind == Kind::kFailOver || (reachable_pageservers_ & bit(move.from)) != 0) shard.moving_to = 0;
    }
  }

  // -- Checking and beginning moves --
  bool is_recent_mass_failure_of_pageservers() const {
    size_t silent = 0, silent_for_long = 0;
    for (const NodeView& node : cluster_.nodes) {
      silent += observed_pageservers_[node.id].silence >= kModelPolicy.suspect_after;
      silent_for_long += observed_pageservers_[node.id].silence >= kModelPolicy.mass_failure_delay;
    }
    return silent > cluster_.nodes.size() / 2 && silent_for_long <= cluster_.nodes.size() / 2;
  }
  void check_target(uint64_t node, const Observed& observed) {
    require(observed.silence < kModelPolicy.suspect_after, "work goes to a daemon without a good report");
    require(now_ - observed.returned_at >= kModelPolicy.return_delay, "work goes to a node that has just returned");
    require(!find_node(node)->is_draining, "work goes to a draining node");
    const auto is_recent = [&](const Report& each) { return now_ - each.received_at < kModelPolicy.down_after; };
    require(!machines_[node].reported_wrong_clock || std::ranges::count_if(reports_, is_recent) < 2,
            "work goes to a node with a wrong clock");
  }

  void begin_change(size_t i, const Move& move) {
    TimelineView& timeline = cluster_.timelines[i];
    const Wal& wal = wals_[i];
    if (!move.is_abort) {
      require(!timeline.in_progress, "two members of a timeline change at once");
      require((wal.former & bit(move.to)) == 0, "a former member is added again");
      const IdSet others = stored_members(timeline) & ~bit(move.from);
      require((others & wal.copies & reachable_) == others, "a member changes while another does not respond");
      size_t running = 0;
      for (const TimelineView& each : cluster_.timelines) {
        const std::optional<MoveInProgress>& other = each.in_progress;
        running += other && other->move.is_gradual() && !other->move.is_abort && other->failed_attempts == 0;
      }
      require(!move.is_gradual() || running < kModelPolicy.gradual_moves_max, "too many gradual moves run at once");
      check_target(node_of_[move.to], observed_safekeepers_[move.to]);
      if (move.reason == Reason::kDown)
        require(observed_safekeepers_[move.from].silence >= kModelPolicy.replace_after,
                "a member is replaced too soon");
    }
    timeline.in_progress = {move};
  }

  void begin_shard_move(size_t i, const Move& move) {
    Claim& claim = claims_[i];
    if (move.kind == Kind::kMigrate) {
      check_target(move.to, observed_pageservers_[move.to]);
      require(
          find_node(move.from)->is_draining || move.reason == Reason::kSpread || (claim.failed_on & bit(move.to)) == 0,
          "a shard moves back");
    } else if (move.reason == Reason::kDown) {
      require(is_down(observed_pageservers_[move.from]), "a shard fails over too soon");
      require(!is_recent_mass_failure_of_pageservers(), "a shard fails over although most nodes look down");
      require(claim.failovers[1] - claim.failovers[0] >= kModelPolicy.failover_window ||
                  now_ - claim.failovers[1] >= kModelPolicy.failover_window,
              "a shard fails over too often");
      claim.failovers = {claim.failovers[1], now_};
      claim.failed_on |= bit(move.from);
      finish_filling(move.from);
    }
    cluster_.shards[i].in_progress = {move};
  }
  void finish_filling(uint64_t id) { std::ranges::find(cluster_.pageservers, id, &DaemonView::id)->is_filling = false; }

  void execute(const Move& move) {
    if (is_traced_) {
      fmt::print("{} s: move {} for reason {} of shard {} from {} to {}{}\n", now_ / 1s, static_cast<int>(move.kind),
                 static_cast<int>(move.reason), to_string(move.shard), move.from, move.to,
                 move.is_abort ? ", abort" : "");
    }
    if (move.kind == Kind::kFinishFilling && bug_ == Planted::kMovesBack) return;
    if (move.reason == Reason::kSpread && bug_ == Planted::kDoesNotSpread) return;
    ++moves_by_kind[static_cast<size_t>(move.kind)];
    last_move_at_ = now_;
    history_.record(move, now_, policy_);
    const size_t i = move.shard.tenant.bytes[0] - size_t{1} + move.shard.number;
    switch (move.kind) {
      case Kind::kChangeMember: return begin_change(i, move);
      case Kind::kReplaceSafekeeper: return require(false, "only a manual placement replaces a whole safekeeper");
      case Kind::kFailOver:
      case Kind::kMigrate: return begin_shard_move(i, move);
      case Kind::kSetSecondary:
        if (move.to != 0) check_target(move.to, observed_pageservers_[move.to]);
        cluster_.shards[i].secondary = move.to;
        return;
      case Kind::kAddSafekeeper:
        require(now_ - std::exchange(added_at_[move.to], now_) >= kModelPolicy.new_safekeeper_interval,
                "a node gets new safekeepers too often");
        return add_safekeeper(move.to);
      case Kind::kRetireSafekeeper:
        for (const Wal& wal : wals_)
          require(((wal.members | wal.new_members) & bit(move.from)) == 0, "a member is retired");
        std::erase_if(cluster_.safekeepers, [&](const DaemonView& each) { return each.id == move.from; });
        return;
      case Kind::kRemovePageserver:
        for (ShardView& shard : cluster_.shards) std::erase(shard.left_at, move.from);
        std::erase_if(cluster_.pageservers, [&](const DaemonView& each) { return each.id == move.from; });
        return;
      case Kind::kFinishFilling: return finish_filling(move.to);
      case Kind::kCreateCopy:
        require((wals_[i].confirmed & bit(move.to)) == 0, "a member that had the timeline gets an empty one");
        wals_[i].confirmed |= bit(move.to) & reachable_;
        wals_[i].copies |= bit(move.to) & reachable_;
        return;
      case Kind::kRemoveCopy:
        require(((wals_[i].members | wals_[i].new_members) & bit(move.from)) == 0, "a member's copy is deleted");
        wals_[i].copies &= ~(bit(move.from) & reachable_);
        return;
      case Kind::kDropTenant:
        require(cluster_.shards[i].pageserver != move.from, "a shard is dropped at its pageserver");
        if ((reachable_pageservers_ & bit(move.from)) == 0) return;
        claims_[i].held_by &= ~bit(move.from);
        std::erase(cluster_.shards[i].left_at, move.from);
    }
  }

  void check_final_state() {
    IdSet usable_nodes = 0, zones = 0;
    for (const NodeView& node : cluster_.nodes) {
      if (node.is_draining || machines_[node.id].is_dead) continue;
      usable_nodes |= bit(node.id);
      zones |= bit(node.zone + 1);
    }
    for (size_t i = 0; i < kTimelines; ++i) {
      const Wal& wal = wals_[i];
      require(wal.new_members == 0 && wal.members == stored_members(cluster_.timelines[i]),
              "the state has old members");
      IdSet member_nodes = 0, member_zones = 0;
      for (const MemberView& each : cluster_.timelines[i].members) {
        if ((wal.copies & reachable_ & bit(each.id)) == 0) continue;
        member_nodes |= bit(node_of_[each.id]);
        member_zones |= bit(find_node(node_of_[each.id])->zone + 1);
      }
      if (std::popcount(usable_nodes) < 3) continue;
      require(std::popcount(member_nodes & usable_nodes) == 3, "a timeline lacks a copy on three usable nodes");
      require(std::popcount(member_zones) >= std::popcount(zones), "a timeline does not use all zones");
      require((wal.copies & reachable_ & ~wal.members) == 0, "a former member keeps its copy");
      for (uint64_t node = 1; node <= last_node_; ++node)
        require((usable_nodes & bit(node)) == 0 || std::has_single_bit(safekeepers_on(node)),
                "a safekeeper is surplus");
    }
    for (size_t i = 0; i < cluster_.shards.size(); ++i) {
      const ShardView& shard = cluster_.shards[i];
      require(shard.moving_to == 0, "a shard's move is unfinished");
      require(claims_[i].finished_purges == claims_[i].requested_purges, "a purge never finishes");
      require((claims_[i].held_by & reachable_pageservers_) == bit(shard.pageserver),
              "a shard is not at exactly one running pageserver");
      require(usable_nodes == 0 || (usable_nodes & bit(shard.pageserver)) != 0, "a shard is on a draining node");
      if (std::popcount(zones) < 2 || !error_.empty()) continue;
      require((usable_nodes & bit(shard.secondary)) != 0 &&
                  find_node(shard.secondary)->zone != find_node(shard.pageserver)->zone,
              "a shard has no secondary in another zone");
    }
    std::array<size_t, kNodesMax + 1> shards_on{};
    for (size_t i = kTenants - 1; i < cluster_.shards.size(); ++i) ++shards_on[cluster_.shards[i].pageserver];
    for (uint64_t node = 1; node <= last_node_; ++node)
      require((usable_nodes & bit(node)) == 0 || shards_on[node] + 1 >= std::ranges::max(shards_on),
              "the shards of a tenant are not spread");
    const bool is_ideal =
        std::popcount(zones) == 3 && static_cast<size_t>(std::popcount(usable_nodes)) == cluster_.nodes.size();
    require(!is_ideal || last_violations_ == 0, "a healthy cluster reports a violation");
    require(std::popcount(zones) == 3 || std::popcount(usable_nodes) < static_cast<int>(cluster_.nodes.size()) ||
                last_violations_ > 0,
            "a cluster without three zones reports no violation");
  }

  uint64_t random_;
  const Planted bug_;
  const Policy policy_;
  const bool is_traced_;
  std::string error_;
  Millis now_{}, last_move_at_{}, listening_since_ = 1s;
  bool was_paused_ = true;

  // The controller and its stored state.
  ClusterView cluster_;
  Detector detector_;
  MoveHistory history_;
  std::vector<Detector::Watched> watched_;
  std::vector<Report> reports_;
  size_t last_violations_ = 0;

  uint32_t splits_ = 0;
  uint64_t last_node_ = 0, last_safekeeper_ = 0;
  std::array<Machine, kNodesMax + 1> machines_{};
  std::array<Millis, kNodesMax + 1> pageserver_down_until_{}, added_at_ = filled_with(kLongAgo);
  std::array<uint64_t, 64> node_of_{};
  std::array<Wal, kTimelines> wals_{};
  std::array<Claim, kTenants + kNewShards> claims_{};
  IdSet reachable_ = 0, reachable_pageservers_ = 0, removed_ = 0;
  std::array<Observed, 64> observed_safekeepers_{};
  std::array<Observed, kNodesMax + 1> observed_pageservers_{};
};

// HELIUM_MODEL_SCHEDULES sets another number.
uint64_t placement_schedules() {
  if (const char* count = std::getenv("HELIUM_MODEL_SCHEDULES")) return std::strtoull(count, nullptr, 10);
  return kSanitized ? 200 : 10'000;
}

TEST(PlacementModel, KeepsTheRulesRestoresRedundancyAndStopsMoving) {
  if (const char* seed = std::getenv("HELIUM_PLACEMENT_SEED")) {
    EXPECT_EQ(Schedule(std::strtoull(seed, nullptr, 10), Planted::kNone, true).run(), "");
    return;
  }
  const auto run_half = [](uint64_t first) {
    std::array<size_t, 12> moves{};
    for (uint64_t seed = first; seed <= placement_schedules(); seed += 2) {
      Schedule schedule(seed, Planted::kNone);
      ASSERT_EQ(schedule.run(), "") << "HELIUM_PLACEMENT_SEED=" << seed;
      for (size_t kind = 0; kind < moves.size(); ++kind) moves[kind] += schedule.moves_by_kind[kind];
    }
    for (size_t kind = 0; kind < moves.size(); ++kind) {
      if (kind == static_cast<size_t>(Move::Kind::kReplaceSafekeeper)) continue;  // plan_test.cc covers it.
      EXPECT_GT(moves[kind], 0u) << "no move of kind " << kind;
    }
  };
  const auto other = std::async(std::launch::async, run_half, 1);
  run_half(2);
}

TEST(PlacementModel, FindsEachPlantedBug) {
  if (placement_schedules() < 10'000) GTEST_SKIP() << "this build is too slow";
  for (int bug = 1; bug < static_cast<int>(Planted::kCount); ++bug) {
    std::string error;
    uint64_t seed = 0;
    while (error.empty() && seed < placement_schedules()) error = Schedule(++seed, static_cast<Planted>(bug)).run();
    EXPECT_NE(error, "") << "planted bug " << bug << " was not found";
    fmt::print("planted bug {}, seed {}: {}\n", bug, seed, error);
  }
}

}  // namespace
}  // namespace helium::placement
