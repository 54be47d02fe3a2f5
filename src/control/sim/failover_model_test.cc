// Goal: whichever nodes fail, an endpoint loses no acknowledged commit, returns no stale read, admits no client by
// outdated rules or passwords, and runs on exactly one node once the faults have ended. Method: a seeded model of three
// nodes with all roles. It runs the real Detector, plan_computes(), Lease and LeaseWatch. etcd, the safekeepers'
// elections, the proxies and the computes are reduced to their rules.
//
// HELIUM_FAILOVER_SEED=N runs one schedule and prints its faults and moves.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <bitset>
#include <chrono>
#include <cstdlib>
#include <optional>
#include <random>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "common/base/testing/sanitized.h"
#include "control/core/computes/node_choice.h"
#include "control/placement/plan_computes.h"
#include "node/daemons/lease.h"
#include "node/endpoints/frozen_records.h"
#include "control/placement/stalls.h"

namespace helium::controller {
namespace {

using namespace std::chrono_literals;
using placement::Millis;

enum class FailoverBug {
  kNone,
  kEpochNotCompared,            // etcd accepts a commit of a former leader.
  kReusesStartNumber,           // An endpoint that returns to a node gets the number that it had there.
  kNoSecondFailover,            // The leader waits for a new primary whose node has died during the start.
  kElectsWithOneVote,           // A new primary continues the WAL of a single safekeeper.
  kMinorityGrantsLease,         // One control node grants a lease alone.
  kSafekeepersIgnoreExclusion,  // Safekeeper nodes grant a lease to an excluded node.
  kServesAfterRebootAtOnce,     // A node that has booted assumes that it has a lease.
  kRouteNotCompared,            // The relay accepts a request from a proxy with another version of the route.
  kThawKeepsCopyOfRoles,        // The copy of roles stays when the compute wakes.
  kCountsItsOwnPause,           // A control node counts the time of its own pause as the silence of others.
  kSuccessorDoesNotWait,        // A new primary starts while the old one's lease may be valid.
  kIgnoresProgress,             // An endpoint stays on a node that reports, although it cannot commit there.
  kCount
};

class FailoverModel {
  static constexpr size_t kNodes = 3, kStepsMax = 256;
  static constexpr Millis kLeaderLease = 3s;
  static constexpr uint64_t kTermsPerStart = 1000;
  using Commits = std::bitset<kStepsMax>;  // Bit N stands for the commit that a client sent in step N.

 public:
  FailoverModel(uint64_t seed, FailoverBug bug, bool is_traced = false)
      : random_(static_cast<uint32_t>(seed * 7919)), bug_(bug), is_traced_(is_traced) {
    for (size_t i = 0; i < kNodes; ++i)
      grantors_.insert({{state::NodeRole::kControl, i}, {state::NodeRole::kSafekeeper, i}});
    policy_.return_delay = 2s;
    policy_.mass_failure_delay = 8s;
    policy_.failover_window = 10s;
    if (bug == FailoverBug::kCountsItsOwnPause) policy_.pause_after = 1000h;
    for (size_t i = 0; i < kNodes; ++i) watched_.push_back({{placement::Subject::Kind::kNode, i + 1}, i + 1});
  }

  // Returns the first broken invariant, or an empty string.
  std::string run() {
    for (; step_ < 45 && error_.empty(); ++step_) {
      if (one_in(3)) inject_fault();
      tick();
    }
    has_faults_ = false;
    cut_until_ = {};
    for (Node& each : nodes_)
      each.down_until = each.paused_until = each.control_cut_until = each.disk_fails_until = each.wal_blocked_until =
          each.lossy_until = each.crashes_until = {};
    // One partial failure may last, and must not keep the endpoint from committing.
    const bool has_lasting_fault = one_in(4);
    if (has_lasting_fault) nodes_[stored_.node].wal_blocked_until = Millis::max();
    for (size_t quiet = 0; quiet < (has_lasting_fault ? 50 : 24) && error_.empty(); ++step_) {
      const uint64_t revision = stored_.revision;
      tick();
      quiet = stored_.revision == revision ? quiet + 1 : 0;
      require(step_ + 2 < kStepsMax, "the state keeps changing");
    }
    check_final_state();
    return error_;
  }

  size_t failovers = 0, leader_changes = 0, wakes = 0;

 private:
  // The state in etcd, or a copy of it. Nodes are counted from 0, and their ids from 1.
  struct Stored {
    uint64_t revision = 0, route_position = 0, start = 1;
    size_t node = 0;
    bool needs_start = true;
    std::bitset<kNodes> replaced{};  // The primary waits until these nodes have stopped serving.
    std::array<bool, kNodes> is_excluded{};
    std::array<uint64_t, kNodes> exclusions{}, last_start{1};
  };
  struct Safekeeper {
    uint64_t promised_term = 0, wal_term = 0;
    Commits wal;
  };
  struct Compute {
    uint64_t start = 0, term = 0;
    std::bitset<kNodes> votes{};
    bool is_elected = false, is_frozen = false;
    uint64_t wal_term = 0;
    Commits wal{};
    Millis progress_at{}, hung_since = Millis::max();
  };
  // What helium_control loses when it exits.
  struct Control {
    placement::Detector detector;
    std::vector<placement::Report> reports;
    placement::ComputeHistory history;
    placement::Stalls stalls;
    Millis listening_since{}, renewed_at{};
    uint64_t epoch = 0;  // Not 0 while it believes that it is the leader.
    std::vector<node::LeaseWatch> watches;
  };
  struct CopyOfRoles {
    uint64_t start = 0;
    size_t password = 0;
  };
  struct Node {
    Millis down_until{}, paused_until{};
    Millis control_cut_until{};  // Until then, the node reaches storage but neither etcd nor other control nodes.
    Millis disk_fails_until{};   // Until then, the disk is full, read-only or hangs, so nothing is stored.
    Millis wal_blocked_until{};  // Until then, the node cannot reach the WAL ports of the others.
    Millis lossy_until{}, crashes_until{};
    std::map<std::pair<state::NodeRole, size_t>, node::LeaseGrants> grants;
    Millis booted_at{};
    Stored replica, orders;  // The first is the control node's copy, and the second is the agent's.
    Safekeeper safekeeper;
    std::optional<CopyOfRoles> roles;
    uint64_t complete_position = 0;  // A leader has concluded that the node never serves with an older route.
    Control control;
    node::Lease lease;
    Millis lease_end{};
    std::optional<Compute> compute;
  };

  size_t below(size_t limit) { return random_() / 16 % limit; }
  bool one_in(size_t count) { return below(count) == 0; }
  void require(bool holds, const char* broken) {
    if (!holds && error_.empty()) error_ = fmt::format("{} at {} s", broken, now_ / 1s);
  }

  // -- Faults and the network --
  void inject_fault() {
    const size_t i = one_in(2) ? stored_.node : below(kNodes), fault = below(11);
    const Millis until = now_ + std::chrono::seconds(2 + below(16));
    if (is_traced_) fmt::print("{} s: fault {} on node {} until {}\n", now_ / 1s, fault, i, until / 1s);
    Node& victim = nodes_[i];
    switch (fault) {
      case 0:
        victim.down_until = until;
        victim.compute.reset();
        victim.control = {};
        victim.lease = {};
        victim.lease_end = bug_ == FailoverBug::kServesAfterRebootAtOnce ? until + node::kLeaseDuration : Millis();
        victim.grants.clear();
        victim.booted_at = until;
        break;
      case 1: victim.paused_until = until; break;
      case 2:
        for (size_t other = 0; other < kNodes; ++other) cut_until_[i][other] = cut_until_[other][i] = until;
        break;
      case 3: cut_until_[i][below(kNodes)] = until; break;
      case 4: victim.control_cut_until = until; break;
      case 5: victim.disk_fails_until = until; break;
      case 6: victim.wal_blocked_until = until; break;
      case 7: victim.lossy_until = until; break;
      case 8: victim.crashes_until = until; break;
      case 9:
        if (victim.compute) victim.compute->hung_since = now_;
        break;
      default: victim.compute.reset();
    }
  }
  bool runs(size_t i) const { return nodes_[i].down_until <= now_ && nodes_[i].paused_until <= now_; }
  bool reaches(size_t from, size_t to) const {
    if (from != to && std::max(nodes_[from].lossy_until, nodes_[to].lossy_until) > now_ &&
        (step_ * 7 + from + to) % 3 == 0)
      return false;
    return runs(to) && (from == to || std::max(cut_until_[from][to], cut_until_[to][from]) <= now_);
  }
  bool reaches_control(size_t from, size_t to) const {
    return reaches(from, to) &&
           (from == to || std::max(nodes_[from].control_cut_until, nodes_[to].control_cut_until) <= now_);
  }
  bool has_disk(size_t i) const { return nodes_[i].disk_fails_until <= now_; }
  bool stores_wal(size_t from, size_t to) const {
    return reaches(from, to) && has_disk(to) && (from == to || nodes_[from].wal_blocked_until <= now_);
  }
  bool reaches_etcd(size_t i) const {
    return has_disk(i) && (reaches_control(i, (i + 1) % kNodes) || reaches_control(i, (i + 2) % kNodes));
  }
  // Returns null if node `from` cannot reach the grantor.
  node::LeaseGrants* grants_at(size_t from, node::Grantor grantor, size_t holder) {
    const bool is_control = grantor.first == state::NodeRole::kControl;
    if (!(is_control ? reaches_control(from, grantor.second) : reaches(from, grantor.second))) return nullptr;
    Node& own = nodes_[grantor.second];
    node::LeaseGrants& grants = own.grants.try_emplace({grantor.first, holder}, own.booted_at).first->second;
    const Stored& known = is_control ? own.replica : own.orders;
    grants.on_state(known.exclusions[holder], known.is_excluded[holder]);
    return &grants;
  }
  bool has_lease(size_t i) const { return now_ < nodes_[i].lease_end; }

  void tick() {
    now_ += 1s;
    const size_t first = below(kNodes);
    for (size_t n = 0; n < kNodes; ++n) {
      const size_t i = (first + n) % kNodes;
      if (!runs(i)) continue;
      serve_client(i);  // A client can be faster than the agent and the control plane.
      run_control(i);
      renew_lease(i);
      run_compute(i);
    }
  }

  // -- The control plane --
  void run_control(size_t i) {
    Control& control = nodes_[i].control;
    const bool was_paused = control.reports.empty() || now_ - updated_at_[i] > 2s;
    updated_at_[i] = now_;
    if (was_paused) control.listening_since = now_;
    // After a pause, the timers fire before the waiting reports are read.
    for (size_t other = 0; other < kNodes; ++other) {
      if (!reaches_control(i, other) || (was_paused && other != i)) continue;
      std::erase_if(control.reports, [&](const placement::Report& each) { return each.node == other + 1; });
      control.reports.push_back({other + 1, now_, {}, !has_disk(other)});
    }
    control.detector.update(now_, watched_, control.reports, policy_);
    if (control.epoch != 0) lead(i);  // A leader that was paused acts once more before it notices its lost lease.
    if (reaches_etcd(i)) {
      nodes_[i].replica = stored_;
      if (control.epoch == 0 && leader_lease_end_ <= now_) {
        control.epoch = ++epoch_;
        control.watches.assign(kNodes, node::LeaseWatch(now_));
        ++leader_changes;
      }
      if (control.epoch == epoch_) leader_lease_end_ = (control.renewed_at = now_) + kLeaderLease;
    }
    if (control.epoch != 0 && (now_ - control.renewed_at >= kLeaderLease)) control = {};
  }

  bool commit(size_t leader, Stored changed) {
    if (!reaches_etcd(leader)) return false;
    if (nodes_[leader].control.epoch != epoch_ && bug_ != FailoverBug::kEpochNotCompared) return false;
    require(changed.revision == stored_.revision, "a former leader undoes a change of the state");
    ++changed.revision;
    nodes_[leader].replica = stored_ = changed;
    return true;
  }

  void lead(size_t i) {
    if (has_faults_ && one_in(4)) {  // A user changes the rules of access.
      Stored changed = nodes_[i].replica;
      ++changed.route_position;
      commit(i, changed);
    }
    place_endpoint(i);
    for (size_t other = 0; other < kNodes; ++other) watch_lease(i, other);
  }

  void place_endpoint(size_t i) {
    Control& control = nodes_[i].control;
    Stored changed = nodes_[i].replica;
    const std::optional<Compute>& compute = nodes_[changed.node].compute;
    if (changed.needs_start && reaches_control(i, changed.node) && compute && compute->is_elected &&
        compute->start == changed.start) {
      changed.needs_start = false;
      commit(i, changed);
      return;
    }
    for (size_t each = 0; each < kNodes; ++each) {
      if (!changed.replaced[each]) continue;
      if (each == changed.node || control.watches[each].is_complete(now_, changed.route_position, grantors_))
        changed.replaced.reset(each);
    }
    if (changed.replaced != nodes_[i].replica.replaced) return (void)commit(i, changed);
    std::vector<placement::ComputeNodeView> views(kNodes);
    for (size_t each = 0; each < kNodes; ++each) {
      views[each].id = each + 1;
      views[each].health = control.detector.health(watched_[each].subject);
    }
    std::vector<placement::WaitingEndpoint> waiting;
    if (compute && !compute->is_frozen && reaches_control(i, changed.node) && now_ - compute->progress_at > 1s &&
        bug_ != FailoverBug::kIgnoresProgress)
      waiting.push_back(
          {.name = "",
           .node = changed.node,
           .commit_wait = now_ - compute->progress_at,
           .has_safekeepers = std::ranges::count_if(views, [](const auto& each) { return each.health.is_up(); }) > 1});
    const bool is_stuck = !control.stalls.judge(now_, waiting).endpoints.empty();
    if (!views[changed.node].health.is_down() && !is_stuck) return;  // This only saves time.
    for (placement::ComputeNodeView& each : views) each.platforms = {{15, "x"}};
    std::array<placement::ComputeView, 1> endpoint;
    endpoint[0].node = changed.node + 1;
    endpoint[0].pg_version = 15;
    endpoint[0].is_stuck = is_stuck;
    endpoint[0].needs_start = changed.needs_start && bug_ != FailoverBug::kNoSecondFailover;
    endpoint[0].is_running = !changed.needs_start;
    const placement::ComputePlan plan = placement::plan_computes(views, endpoint, control.history, now_, policy_);
    require(!plan.failed_nodes.contains(endpoint[0].node) || plan.moves.size() + plan.unavailable.size() == 1,
            "an endpoint on a failed node is neither moved nor reported");
    for (const placement::ComputeMove& move : plan.moves) {
      if (move.kind != placement::ComputeMove::Kind::kFailOver) continue;
      changed.replaced[changed.node] = bug_ != FailoverBug::kSuccessorDoesNotWait;
      changed.node = move.to - 1;
      changed.start = *std::ranges::max_element(changed.last_start) + 1;
      if (bug_ == FailoverBug::kReusesStartNumber && changed.last_start[changed.node] != 0)
        changed.start = changed.last_start[changed.node];
      changed.last_start[changed.node] = changed.start;
      changed.needs_start = true;
      ++changed.route_position;
      if (!commit(i, changed)) continue;
      if (is_traced_) fmt::print("{} s: leader {} moves the endpoint to {}\n", now_ / 1s, i, changed.node);
      require(now_ - control.listening_since >= policy_.down_after, "the leader judges before it has listened");
      control.history.record_failover(move.endpoint, now_, policy_);
      ++failovers;
    }
  }

  void watch_lease(size_t leader, size_t i) {
    using enum node::LeaseWatch::Action;
    node::LeaseWatch& watch = nodes_[leader].control.watches[i];
    const Stored& known = nodes_[leader].replica;
    if (has_disk(i) && reaches_control(leader, i) && known.revision >= nodes_[i].orders.revision) {
      nodes_[i].orders = known;
      watch.on_position(now_, known.route_position, known.route_position);
    }
    if (const auto action = watch.decide(now_, known.is_excluded[i], known.route_position); action != kNone) {
      Stored changed = known;
      changed.is_excluded[i] = action == kExclude;
      changed.exclusions[i] += action == kExclude ? 1 : 0;
      commit(leader, changed);
    } else if (known.is_excluded[i]) {
      for (const node::Grantor& each : grantors_) {
        const node::LeaseGrants* const grants = grants_at(leader, each, i);
        if (const auto remaining = grants ? grants->time_until_lost(now_, known.exclusions[i]) : std::nullopt)
          watch.on_refusal(now_, watch.round(), each, *remaining);
      }
    }
    if (watch.is_complete(now_, known.route_position, grantors_))
      nodes_[i].complete_position = std::max(nodes_[i].complete_position, known.route_position);
  }

  // -- Nodes --
  void renew_lease(size_t i) {
    if (!has_faults_ && nodes_[i].lease_end > now_ + 1s) return;  // This only saves time.
    for (const node::Grantor& each : grantors_) {
      node::LeaseGrants* const grants = grants_at(i, each, i);
      const bool is_careless =
          bug_ == FailoverBug::kSafekeepersIgnoreExclusion && each.first == state::NodeRole::kSafekeeper;
      if (grants != nullptr && (grants->grant(now_) || is_careless)) nodes_[i].lease.on_grant(each, now_);
    }
    nodes_[i].lease_end = bug_ == FailoverBug::kMinorityGrantsLease
                              ? nodes_[i].lease.end({{state::NodeRole::kControl, i}})
                              : nodes_[i].lease.end(grantors_);
  }

  void launch(Node& own) {
    if (bug_ != FailoverBug::kThawKeepsCopyOfRoles) own.roles.reset();
    if (own.compute) {
      own.compute->is_frozen = false;
      own.compute->progress_at = now_;
      return;
    }
    own.compute =
        Compute{.start = own.orders.start, .term = own.orders.start * kTermsPerStart + step_, .progress_at = now_};
  }

  void run_compute(size_t i) {
    Node& own = nodes_[i];
    if (own.compute && (own.orders.node != i || own.orders.start != own.compute->start)) own.compute.reset();
    if (own.orders.node == i && own.orders.needs_start && own.orders.replaced.none() && !own.compute && has_lease(i))
      launch(own);
    if (own.compute && (own.compute->hung_since <= now_ - 10s || (own.crashes_until > now_ && one_in(2))))
      own.compute.reset();
    if (!own.compute || own.compute->is_frozen) return;
    Compute& compute = *own.compute;
    if (!compute.is_elected) return collect_vote(i, compute);
    if (has_faults_ && replicate(i, compute) && one_in(5)) {
      own.roles = {compute.start, password_in(compute.wal)};
      compute.is_frozen = true;
    }
  }

  // An election takes one step for each vote, so that a node can die in the middle of it.
  void collect_vote(size_t i, Compute& compute) {
    for (size_t n = 0, voter = below(kNodes); n < kNodes; ++n, voter = (voter + 1) % kNodes) {
      Safekeeper& safekeeper = nodes_[voter].safekeeper;
      if (compute.votes[voter] || !stores_wal(i, voter) || safekeeper.promised_term > compute.term) continue;
      safekeeper.promised_term = compute.term;
      compute.votes.set(voter);
      if (std::pair(safekeeper.wal_term, safekeeper.wal.count()) > std::pair(compute.wal_term, compute.wal.count()))
        std::tie(compute.wal_term, compute.wal) = std::pair(safekeeper.wal_term, safekeeper.wal);
      break;
    }
    if (compute.votes.count() < (bug_ == FailoverBug::kElectsWithOneVote ? 1 : kNodes / 2 + 1)) return;
    compute.is_elected = replicate(i, compute);
    require(!compute.is_elected || (acknowledged_ & ~compute.wal).none(), "an acknowledged commit is lost");
  }

  // Returns true if most safekeepers have the compute's WAL.
  bool replicate(size_t i, Compute& compute) {
    size_t copies = 0;
    for (size_t each = 0; each < kNodes; ++each) {
      if (!stores_wal(i, each) || nodes_[each].safekeeper.promised_term > compute.term) continue;
      nodes_[each].safekeeper = {compute.term, compute.term, compute.wal};
      ++copies;
    }
    if (copies > kNodes / 2) compute.progress_at = now_;
    return copies > kNodes / 2;
  }

  // Every commit changes the password.
  static size_t password_in(const Commits& wal) { return wal.count(); }

  // A client logs in at this proxy and commits. Returns true if the commit is acknowledged.
  bool serve_client(size_t proxy) {
    const Stored& route = nodes_[proxy].orders;
    Node& target = nodes_[route.node];
    if (!reaches(proxy, route.node) || !has_lease(route.node) || target.orders.node != route.node) return false;
    if (route.route_position != target.orders.route_position && bug_ != FailoverBug::kRouteNotCompared) return false;
    require(route.route_position >= target.complete_position, "a client is admitted by outdated rules");
    if (!target.compute || target.compute->is_frozen) {
      if (target.roles && target.roles->start == stored_.start)
        require(target.roles->password >= password_in(acknowledged_), "an old password is accepted");
      if (target.orders.replaced.any() || (has_faults_ && !one_in(3))) return false;
      launch(target);
      ++wakes;
    }
    Compute& compute = *target.compute;
    if (!compute.is_elected || compute.hung_since <= now_ || compute.start != target.orders.start) return false;
    require((acknowledged_ & ~compute.wal).none(), "a read is stale");
    compute.wal.set(step_);
    if (!replicate(route.node, compute)) return false;
    acknowledged_ |= compute.wal;
    return true;
  }

  void check_final_state() {
    if (!error_.empty()) return;
    for (size_t i = 0; i < kNodes; ++i) {
      require(serve_client(i), "a proxy cannot commit after the faults");
      require(nodes_[i].compute.has_value() == (i == stored_.node), "the endpoint does not run on exactly its node");
      require(!stored_.is_excluded[i], "a node stays excluded");
      require((acknowledged_ & ~nodes_[i].safekeeper.wal).none(), "a safekeeper refuses the primary");
    }
  }

  std::minstd_rand random_;
  const FailoverBug bug_;
  const bool is_traced_;
  placement::Policy policy_;
  std::set<node::Grantor> grantors_;
  std::vector<placement::Detector::Watched> watched_;
  std::string error_;
  size_t step_ = 0;
  Millis now_{};
  bool has_faults_ = true;

  Stored stored_;
  uint64_t epoch_ = 0;
  Millis leader_lease_end_{};
  std::array<Node, kNodes> nodes_{};
  std::array<Millis, kNodes> updated_at_{};
  std::array<std::array<Millis, kNodes>, kNodes> cut_until_{};
  Commits acknowledged_;
};

// HELIUM_MODEL_SCHEDULES sets another number.
uint64_t failover_schedules(uint64_t usual = 10'000) {
  if (const char* count = std::getenv("HELIUM_MODEL_SCHEDULES")) return std::strtoull(count, nullptr, 10);
  return kSanitized ? 200 : usual;
}

void run_failover_schedules(uint64_t count) {
  if (const char* seed = std::getenv("HELIUM_FAILOVER_SEED")) {
    EXPECT_EQ(FailoverModel(std::strtoull(seed, nullptr, 10), FailoverBug::kNone, true).run(), "");
    return;
  }
  size_t failovers = 0, leader_changes = 0, wakes = 0;
  for (uint64_t seed = 1; seed <= count; ++seed) {
    FailoverModel model(seed, FailoverBug::kNone);
    ASSERT_EQ(model.run(), "") << "HELIUM_FAILOVER_SEED=" << seed;
    failovers += model.failovers;
    leader_changes += model.leader_changes;
    wakes += model.wakes;
  }
  EXPECT_GT(failovers, count / 4);
  EXPECT_GT(leader_changes, count * 2);
  EXPECT_GT(wakes, count);
}

TEST(FailoverModel, LosesNoCommitAdmitsNobodyByOldRulesAndSettles) {
  run_failover_schedules(failover_schedules(2'000));
}
TEST(FailoverModel, LongSeriesLosesNoCommitAndSettles) { run_failover_schedules(failover_schedules()); }

TEST(FailoverModel, FindsEachPlantedBug) {
  if (failover_schedules() < 10'000) GTEST_SKIP() << "this build is too slow";
  for (int bug = 1; bug < static_cast<int>(FailoverBug::kCount); ++bug) {
    std::string error;
    uint64_t seed = 0;
    while (error.empty() && seed < failover_schedules())
      error = FailoverModel(++seed, static_cast<FailoverBug>(bug)).run();
    EXPECT_NE(error, "") << "planted bug " << bug << " was not found";
    fmt::print("planted bug {}, seed {}: {}\n", bug, seed, error);
  }
}

}  // namespace
}  // namespace helium::controller
