// Goal: in a manual placement, a safekeeper is replaced only if it has lost data and all the others are healthy, and
// nothing else moves. The tests of automatic placement cover states that its model does not reach.

#include "control/placement/plan.h"

#include <gtest/gtest.h>

namespace helium::placement {
namespace {

class ManualPlacement : public testing::Test {
 protected:
  using enum MemberView::Copy;
  static constexpr Health kHealthy{Health::State::kUp}, kStopped{Health::State::kDown, std::chrono::hours(1)};

  std::vector<Move> moves(Millis now = {}) const { return plan(view_, history_, now, policy_).moves; }

  // Returns 0 if no safekeeper is replaced.
  uint64_t replaceable_in(const std::vector<std::vector<MemberView::Copy>>& branches) {
    view_.timelines.clear();
    for (const auto& copies : branches) {
      TimelineView& timeline = view_.timelines.emplace_back();
      for (size_t i = 0; i < copies.size(); ++i) timeline.members.push_back({i + 1, copies[i]});
    }
    return moves().empty() ? 0 : moves().front().from;
  }

  ClusterView view_{.nodes = {{.id = 1, .health = kHealthy}},
                    .safekeepers = {{1, 1, kHealthy}, {2, 1, kHealthy}, {3, 1, kHealthy}},
                    .next_safekeeper_id = 5};
  MoveHistory history_;
  Policy policy_{.is_manual = true};
};

TEST_F(ManualPlacement, OneLostCopyIsEnough) {
  EXPECT_EQ(replaceable_in({{kPresent, kPresent, kPresent}, {kPresent, kLost, kPresent}}), 2u);
  EXPECT_EQ(replaceable_in({{kPresent, kPresent, kLost}, {kNotCreated, kNotCreated, kPresent}}), 3u);
  EXPECT_EQ(moves().at(0).to, 5u);
  view_.safekeepers.push_back({.id = 4, .node = 1, .is_spare = true});
  EXPECT_EQ(moves().at(0).to, 4u);
  policy_.replaces_safekeepers = false;
  EXPECT_TRUE(moves().empty());
}

TEST_F(ManualPlacement, StoppedDaemonsKeepTheirWork) {
  view_.safekeepers[0].health = kStopped;
  view_.pageservers = {{1, 1, kStopped}, {2, 1, kHealthy}};
  view_.shards = {{.pageserver = 1}};
  EXPECT_FALSE(replaceable_in({{kUnknown, kPresent, kPresent}}));
  EXPECT_TRUE(moves().empty());
  policy_.is_manual = false;
  EXPECT_FALSE(moves().empty());
}

TEST_F(ManualPlacement, ASecondFaultOnAnyBranchIsLeftToTheOperator) {
  EXPECT_FALSE(replaceable_in({{kLost, kLost, kPresent}}));
  EXPECT_FALSE(replaceable_in({{kLost, kUnknown, kPresent}}));
  EXPECT_FALSE(replaceable_in({{kLost, kPresent, kPresent}, {kPresent, kLost, kPresent}}));
  EXPECT_FALSE(replaceable_in({{kLost}}));
}

TEST_F(ManualPlacement, AReplacementDoesNotBeginTwice) {
  ASSERT_TRUE(replaceable_in({{kLost, kPresent, kPresent}}));
  const Move first = moves().front();
  history_.record(first, {}, policy_);
  EXPECT_TRUE(moves(policy_.new_safekeeper_interval / 2).empty());
  EXPECT_FALSE(moves(policy_.new_safekeeper_interval).empty());
  view_.replacement = MoveInProgress{first};
  EXPECT_TRUE(moves(policy_.new_safekeeper_interval).empty());
}

TEST(AutomaticPlacement, AFormerMemberIsRemovedOnlyWhenAllMembersKnowOfTheChange) {
  using enum MemberView::Copy;
  ClusterView view;
  for (const uint64_t id : {1, 2, 3, 4}) {
    view.nodes.push_back({.id = id, .health = {Health::State::kUp}});
    view.safekeepers.push_back({id, id, {Health::State::kUp}});
  }
  TimelineView& timeline = view.timelines.emplace_back();
  timeline.members = {{1, kPresent}, {2, kPresent}, {4, kPresent}};
  timeline.former_members = timeline.stale_copies = {3};
  const auto only_move = [&] {
    const std::vector<Move> moves = plan(view, {}, {}, {}).moves;
    EXPECT_EQ(moves.size(), 1u);
    return moves.at(0);
  };
  EXPECT_EQ(only_move().kind, Move::Kind::kRemoveCopy);
  timeline.has_outdated_member = true;
  EXPECT_TRUE(only_move().is_abort);
  view.safekeepers[1].health.state = Health::State::kDown;
  EXPECT_TRUE(only_move().is_abort) << "the outdated member may be needed for a quorum";
  view.safekeepers[0].health.state = Health::State::kDown;
  EXPECT_TRUE(plan(view, {}, {}, {}).moves.empty()) << "an abort needs a majority";
  view.safekeepers[0].health.state = view.safekeepers[1].health.state = Health::State::kUp;
  timeline.members[1].copy = kLost;
  EXPECT_EQ(only_move().kind, Move::Kind::kAddSafekeeper) << "the replacement of a lost member comes first";
}

TEST(AutomaticPlacement, AStuckShardTriesAnotherTargetAndDoesNotReturnSoon) {
  ClusterView view;
  for (const uint32_t id : {1, 2, 3}) {
    view.nodes.push_back({.id = id, .health = {Health::State::kUp}});
    view.pageservers.push_back({id, id, {Health::State::kUp}});
    view.shards.push_back({.pageserver = id});
    view.shards.back().id.number = id - 1;
  }
  MoveHistory history;
  const auto moves_at = [&](Millis now) {
    std::vector<Move> moves = plan(view, history, now, {}).moves;
    std::erase_if(moves, [](const Move& each) { return !each.is_stored(); });
    return moves;
  };
  ShardView& shard = view.shards[1];
  shard.is_stuck = true;
  const Move failover = moves_at({}).at(0);
  history.record(failover, {}, {});
  shard.in_progress = {.move = failover, .age = Policy().failover_timeout};
  EXPECT_EQ(moves_at({}).at(0).to, failover.to == 1 ? 3u : 1u);
  shard = {.id = shard.id, .pageserver = failover.to};
  EXPECT_TRUE(moves_at(std::chrono::minutes(9)).empty());
  EXPECT_EQ(moves_at(std::chrono::minutes(10)).at(0).to, 2u);
}

}  // namespace
}  // namespace helium::placement
