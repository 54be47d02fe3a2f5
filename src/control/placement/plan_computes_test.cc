// Goal: an endpoint moves only when it has to, and only to a node that can run it.
// Method: plan for small clusters, and compare the moves.

#include "control/placement/plan_computes.h"

#include <gtest/gtest.h>

#include <vector>

namespace helium::placement {
namespace {

using ComputeMoves = std::vector<ComputeMove>;
using ComputeKind = ComputeMove::Kind;

class PlanComputes : public testing::Test {
 protected:
  PlanComputes() {
    for (const uint64_t id : {1, 2, 3})
      nodes_.push_back({.id = id, .health = {.state = Health::State::kUp}, .platforms = {{17, "glibc 2.36"}}});
    nodes_[1].load = 1;
  }
  ComputePlan plan_at(Millis now = {}) { return plan_computes(nodes_, {&compute_, 1}, history_, now, policy_); }
  ComputeMoves move_to(ComputeKind kind, uint64_t node) const { return {{kind, "ep", 1, node}}; }

  std::vector<ComputeNodeView> nodes_;
  ComputeView compute_{.name = "ep", .node = 1, .pg_version = 17, .platform = "glibc 2.36", .is_running = true};
  ComputeHistory history_;
  Policy policy_;
};

TEST_F(PlanComputes, ARunningEndpointFailsOverToTheLeastLoadedNodeWithItsCollations) {
  EXPECT_TRUE(plan_at().moves.empty());
  nodes_[0].health.state = Health::State::kDown;
  EXPECT_TRUE(plan_at().moves == move_to(ComputeKind::kFailOver, 3));
  nodes_[2].platforms[17] = "glibc 2.41";
  EXPECT_TRUE(plan_at().moves == move_to(ComputeKind::kFailOver, 2));
  nodes_[1].platforms = {{16, "glibc 2.36"}};
  EXPECT_TRUE(plan_at().moves.empty());
  EXPECT_EQ(plan_at().unavailable.size(), 1u);
}

TEST_F(PlanComputes, AnEndpointLeavesANodeThatCannotReachItsPageserver) {
  compute_.pageservers = {6, 7};
  nodes_[0].unreachable_pageservers = {{7, Millis(2000)}, {8, Millis(60'000)}};
  EXPECT_TRUE(plan_at().moves.empty());
  nodes_[0].unreachable_pageservers[7] = Millis(10'000);
  EXPECT_TRUE(plan_at().moves == move_to(ComputeKind::kFailOver, 3));
  nodes_[2].unreachable_pageservers[7] = Millis(0);
  EXPECT_TRUE(plan_at().moves == move_to(ComputeKind::kFailOver, 2));
  policy_.is_paused = true;
  EXPECT_TRUE(plan_at().moves.empty());
  policy_.is_paused = false;
  nodes_[1].unreachable_pageservers[7] = Millis(0);
  EXPECT_TRUE(plan_at().moves.empty());
  EXPECT_EQ(plan_at().unavailable.size(), 1u);
}

TEST_F(PlanComputes, AFailoverWaitsForAnotherMoveButNotForItsStart) {
  const auto check = [&] {
    compute_.is_starting = false;
    EXPECT_TRUE(plan_at().moves.empty());
    compute_.is_starting = true;
    EXPECT_TRUE(plan_at().moves == move_to(ComputeKind::kFailOver, 3));
  };
  compute_.needs_start = compute_.is_busy = compute_.is_starting = true;
  EXPECT_TRUE(plan_at().moves.empty());
  compute_.is_stuck = true;
  check();
  compute_.is_stuck = false;
  compute_.pageservers = {7};
  nodes_[0].unreachable_pageservers[7] = Millis(10'000);
  check();
  nodes_[0].health.state = Health::State::kDown;
  check();
}

TEST_F(PlanComputes, ADrainWaitsForANodeThatReachesThePageserver) {
  compute_.pageservers = {6, 7};
  nodes_[0].is_draining = true;
  nodes_[1].unreachable_pageservers[7] = nodes_[2].unreachable_pageservers[7] = Millis(0);
  EXPECT_TRUE(plan_at().moves.empty());
  EXPECT_EQ(plan_at().drain_blocked.size(), 1u);
  nodes_[1].unreachable_pageservers.clear();
  EXPECT_TRUE(plan_at().moves == move_to(ComputeKind::kDrain, 2));
}

TEST_F(PlanComputes, TheBrakesHoldAFailover) {
  nodes_[0].health.state = nodes_[1].health.state = Health::State::kDown;
  EXPECT_TRUE(plan_at().moves.empty());
  EXPECT_TRUE(plan_at().failed_nodes.empty());
  nodes_[0].health.silence = nodes_[1].health.silence = policy_.mass_failure_delay;
  EXPECT_TRUE(plan_at().moves == move_to(ComputeKind::kFailOver, 3));
  history_.record_failover("ep", Millis(1), policy_);
  EXPECT_EQ(plan_at(Millis(2)).moves.size(), 1u);
  history_.record_failover("ep", Millis(2), policy_);
  EXPECT_TRUE(plan_at(Millis(3)).moves.empty());
  EXPECT_EQ(plan_at(Millis(2) + policy_.failover_window).moves.size(), 1u);
}

TEST_F(PlanComputes, ASleepingEndpointMovesForADrainButNotForAFailureOrARestart) {
  compute_.is_running = false;
  nodes_[0].is_stopping = true;
  nodes_[0].health.state = Health::State::kDown;
  EXPECT_TRUE(plan_at().moves.empty());
  EXPECT_TRUE(plan_at().failed_nodes.contains(1));
  nodes_[0].is_draining = true;
  EXPECT_TRUE(plan_at().moves == move_to(ComputeKind::kDrain, 3));
}

TEST_F(PlanComputes, OnlyARestartUsesANodeThatHasJustReturned) {
  nodes_[1].health.is_held_back = nodes_[2].health.is_held_back = nodes_[0].is_draining = true;
  EXPECT_EQ(plan_at().drain_blocked.size(), 1u);
  nodes_[0].is_stopping = true;
  EXPECT_TRUE(plan_at().moves == move_to(ComputeKind::kDrain, 3));
}

TEST_F(PlanComputes, ATemporaryEndpointIsReleasedWhenItsNodeFails) {
  compute_.is_temporary = nodes_[0].is_draining = true;
  nodes_[0].has_compute_role = false;
  EXPECT_TRUE(plan_at().moves.empty());
  nodes_[0].health.state = Health::State::kDown;
  EXPECT_TRUE(plan_at().moves == move_to(ComputeKind::kRelease, 0));
}

}  // namespace
}  // namespace helium::placement
