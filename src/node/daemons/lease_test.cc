// Goal: once the leader counts a change of routes as complete, the node never again serves without it.
// Method: a seeded model runs the real Lease and LeaseWatch with clocks of different rates, delayed messages and
// changing partitions. Each planted bug must break the property.

#include "node/daemons/lease.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <functional>
#include <map>
#include <random>
#include "node/daemons/lease_grantor.h"

namespace helium::node {
namespace {

enum class LeaseBug {
  kNone,
  kCountsFromResponse,
  kOneSafekeeperGrants,
  kOneRefusalSuffices,
  kReadmitsAnOutdatedNode,
  kRestartForgetsGrants,

};

class LeaseModel {
 public:
  LeaseModel(uint64_t seed, LeaseBug bug) : random_(seed), bug_(bug), node_rate_(90 + draw(21)) {}

  // Returns false if the node served without a complete change.
  bool run() {
    for (; now_ < 400'000; now_ += kStep) {
      if (now_ < 350'000) inject_faults();
      if (now_ == 350'000) is_cut_ = {};
      while (!messages_.empty() && messages_.begin()->first <= now_) messages_.extract(messages_.begin()).mapped()();
      if (now_ % 500 == 0) run_node();
      if (now_ % 200 == 0) run_leader();
      if (applied_ < complete_ && may_serve()) return false;
    }
    return true;
  }
  bool may_serve() const {
    if (bug_ != LeaseBug::kOneSafekeeperGrants) return node_time() < lease_.end(grantors_);
    return node_time() < lease_.end({grantor_at(1)});
  }
  int completions_by_exclusion = 0;

 private:
  static constexpr int64_t kStep = 100;
  // The links are the node's to the leader (0) and to the safekeepers (1 to 3), and the leader's to them (4 to 6).
  static constexpr size_t kLinks = 7;
  struct Exclusion {
    uint64_t revision = 0, count = 0;
    bool is_excluded = false;
  };

  static Grantor grantor_at(size_t index) {
    return {index == 0 ? state::NodeRole::kControl : state::NodeRole::kSafekeeper, index};
  }
  LeaseGrants& grants_of(size_t index) {
    grants_[index].on_state(stored_[index].count, stored_[index].is_excluded);
    return grants_[index];
  }
  int64_t draw(int64_t limit) { return static_cast<int64_t>(random_() % static_cast<uint64_t>(limit)); }
  LeaseTime node_time() const { return LeaseTime(now_ * node_rate_ / 100); }
  void send(size_t link, std::function<void()> deliver) {
    if (!is_cut_[link]) messages_.emplace(now_ + (draw(10) == 0 ? draw(8000) : draw(100)), std::move(deliver));
  }
  void inject_faults() {
    if (draw(40) == 0) is_cut_[static_cast<size_t>(draw(kLinks))] = draw(2) == 0;
    if (draw(40) == 0) ++head_;
    if (draw(100) == 0)
      grants_[static_cast<size_t>(draw(4))] =
          LeaseGrants(LeaseTime(bug_ == LeaseBug::kRestartForgetsGrants ? 0 : now_));
  }

  void run_node() {
    send(0, [this, position = applied_] {
      // The real feed has one request at a time, so positions do not arrive out of order.
      reported_ = std::max(reported_, position);
      watch_.on_position(LeaseTime(now_), reported_, head_);
      send(0, [this, head = head_] { applied_ = std::max(applied_, head); });
    });
    for (size_t grantor = 0; grantor < stored_.size(); ++grantor) {
      send(grantor, [this, grantor, requested_at = node_time()] {
        if (!grants_of(grantor).grant(LeaseTime(now_))) return;
        send(grantor, [this, grantor, requested_at] {
          const LeaseTime start = bug_ == LeaseBug::kCountsFromResponse ? node_time() : requested_at;
          lease_.on_grant(grantor_at(grantor), start);
        });
      });
    }
  }

  void run_leader() {
    using enum LeaseWatch::Action;
    Exclusion& own = stored_[0];
    LeaseWatch::Action action =
        watch_.decide(LeaseTime(now_), own.is_excluded, head_, /*has_failed=*/now_ % 100'000 < 50'000);
    if (bug_ == LeaseBug::kReadmitsAnOutdatedNode && own.is_excluded && draw(100) == 0) action = kReadmit;
    if (action != kNone) own = {own.revision + 1, own.count + (action == kExclude ? 1 : 0), action == kExclude};

    for (size_t each = 1; each < stored_.size(); ++each) {
      send(3 + each, [this, each, orders = own] {
        if (orders.revision > stored_[each].revision) stored_[each] = orders;
      });
    }
    for (size_t each = 0; own.is_excluded && each < stored_.size(); ++each) {
      const auto remaining = grants_of(each).time_until_lost(LeaseTime(now_), own.count);
      if (!remaining || watch_.has_refusal_of(grantor_at(each))) continue;
      const auto deliver = [this, each, remaining, round = watch_.round()] {
        watch_.on_refusal(LeaseTime(now_), round, grantor_at(each), *remaining);
      };
      each == 0 ? deliver() : send(3 + each, deliver);
    }
    if (complete_ == head_ ||
        !watch_.is_complete(LeaseTime(now_), head_,
                            bug_ == LeaseBug::kOneRefusalSuffices ? std::set{grantor_at(0), grantor_at(1)} : grantors_))
      return;
    complete_ = head_;
    if (reported_ < head_) ++completions_by_exclusion;
  }

  std::mt19937_64 random_;
  const LeaseBug bug_;
  const int64_t node_rate_;  // In percent of the leader's rate.
  int64_t now_ = 0;
  std::array<bool, kLinks> is_cut_{};
  std::multimap<int64_t, std::function<void()>> messages_;
  std::array<Exclusion, 4> stored_{};  // At the leader, and at each safekeeper node.
  const std::set<Grantor> grantors_{grantor_at(0), grantor_at(1), grantor_at(2), grantor_at(3)};
  std::vector<LeaseGrants> grants_{4, LeaseGrants(LeaseTime(0))};
  Lease lease_;
  LeaseWatch watch_{LeaseTime(0)};
  uint64_t head_ = 0, applied_ = 0, reported_ = 0, complete_ = 0;
};

TEST(NodeLease, ANodeNeverServesWithoutACompleteChange) {
  int completions_by_exclusion = 0;
  for (uint64_t seed = 0; seed < 50; ++seed) {
    LeaseModel model(seed, LeaseBug::kNone);
    ASSERT_TRUE(model.run()) << "seed " << seed;
    EXPECT_TRUE(model.may_serve()) << "after the faults of seed " << seed;
    completions_by_exclusion += model.completions_by_exclusion;
  }
  EXPECT_GT(completions_by_exclusion, 50);
}

TEST(NodeLease, TheModelFindsEachPlantedBug) {
  using enum LeaseBug;
  for (const LeaseBug bug : {kCountsFromResponse, kOneSafekeeperGrants, kOneRefusalSuffices, kReadmitsAnOutdatedNode,
                             kRestartForgetsGrants}) {
    uint64_t seed = 0;
    while (seed < 500 && LeaseModel(seed, bug).run()) ++seed;
    EXPECT_LT(seed, 500u) << "bug " << static_cast<int>(bug);
  }
}

TEST(NodeLease, ALateRefusalDoesNotCountForTheNextExclusion) {
  const Grantor grantor{state::NodeRole::kControl, 1};
  LeaseWatch watch(LeaseTime(0));
  const uint64_t earlier = watch.round();
  ASSERT_EQ(watch.decide(LeaseTime(9000), false, 1), LeaseWatch::Action::kExclude);
  for (const uint64_t round : {earlier, watch.round()}) {
    watch.on_refusal(LeaseTime(9000), round, grantor, LeaseTime(0));
    EXPECT_EQ(watch.is_complete(LeaseTime(9000), 1, {grantor}), round != earlier);
  }
}

TEST(NodeLease, TheOnlyNodeWithEndpointsAndControlNeedsNone) {
  using enum state::NodeRole;
  std::vector<state::NodeConfig> nodes(2);
  nodes[0].id = 1;
  nodes[0].roles = state::all_node_roles();
  nodes[1].id = 2;
  nodes[1].roles = {kSafekeeper, kProxy};
  EXPECT_FALSE(needs_lease(nodes, 1));
  EXPECT_FALSE(needs_lease(nodes, 2));
  nodes[1].roles.insert(kCompute);
  EXPECT_TRUE(needs_lease(nodes, 1));
  EXPECT_TRUE(needs_lease(nodes, 2));
}

TEST(LeaseGrantor, ConfirmsARemovalOnlyOnceItKnowsOfIt) {
  std::vector<state::NodeConfig> nodes(1);
  nodes[0].id = 2;
  LeaseGrantor grantor;
  EXPECT_FALSE(grantor.respond({2}, {}).is_granted);
  EXPECT_TRUE(grantor.respond({2}, nodes).is_granted);
  EXPECT_FALSE(grantor.respond({2, kRemovalExclusion}, nodes).lost_in_ms);
  EXPECT_TRUE(grantor.respond({2, kRemovalExclusion}, {}).lost_in_ms);
  EXPECT_FALSE(grantor.respond({2}, nodes).is_granted) << "another thread may still have the older list";
}

}  // namespace
}  // namespace helium::node
