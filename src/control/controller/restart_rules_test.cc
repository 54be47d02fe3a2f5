#include "control/controller/restart_rules.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "control/placement/plan.h"

namespace helium::controller {
namespace {

// Three healthy nodes with all roles. Node N has safekeeper N and pageserver N. Node 1 is stopping, and node 2 leads.
class RestartRules : public testing::Test {
 protected:
  RestartRules() {
    const placement::Health up{.state = placement::Health::State::kUp};
    view.timelines.push_back({.id = {random_id<TenantId>(), random_id<TimelineId>()}});
    view.shards.push_back({.id = view.timelines[0].id.tenant, .pageserver = 2, .secondary = 1});
    for (uint32_t id = 1; id <= 3; ++id) {
      config.nodes.push_back({.id = id, .name = fmt::format("n{}", id), .roles = state::all_node_roles()});
      view.nodes.push_back({.id = id, .zone = id, .health = up, .is_stopping = id == 1});
      view.safekeepers.push_back({id, id, up});
      view.pageservers.push_back({id, id, up});
      view.timelines[0].members.push_back({id, placement::MemberView::Copy::kPresent});
      facts.reports[id].daemons = {{"control", true}, {"etcd", true}};
    }
  }
  std::string stop_blockers() const { return join(check_may_stop(facts, config.nodes[0])); }
  std::string ready_blockers() const { return join(check_is_ready(facts, config.nodes[2])); }
  static std::string join(const node::RestartResponse& response) {
    std::string text;
    for (const std::string& each : response.blockers) text += each + "\n";
    return text;
  }

  state::ClusterConfig config{.nodes = {}};
  placement::ClusterView view;
  RestartFacts facts{.config = config, .view = view, .leader = 2};
};

TEST_F(RestartRules, ANodeWithoutWorkMayStopOnceThePlannerKnows) {
  EXPECT_EQ(stop_blockers(), "");
  view.nodes[0].is_stopping = false;
  EXPECT_THAT(stop_blockers(), testing::HasSubstr("not planned"));
}

TEST_F(RestartRules, ASafekeeperWaitsForItsPeers) {
  view.timelines[0].members[2].is_behind = true;
  EXPECT_THAT(stop_blockers(), testing::HasSubstr("have not caught up: 1"));
  EXPECT_THAT(ready_blockers(), testing::HasSubstr("safekeeper lacks: 1"));
  view.timelines[0].members[2].is_behind = false;
  view.safekeepers[1].health.state = placement::Health::State::kUnknown;
  EXPECT_THAT(stop_blockers(), testing::HasSubstr("have not caught up: 1"));
  EXPECT_EQ(ready_blockers(), "");
}

TEST_F(RestartRules, AControlNodeWaitsForAMajorityAndAnotherLeader) {
  facts.leader = 1;
  facts.reports[3].daemons[1].is_healthy = false;
  EXPECT_EQ(stop_blockers(), "only 1 of the 3 control nodes would be up\nthe node is the leader\n");
  EXPECT_THAT(ready_blockers(), testing::HasSubstr("etcd is not healthy"));
}

TEST_F(RestartRules, TooFewNodesGiveWarningsInsteadOfAWait) {
  config.nodes.resize(1);
  view.safekeepers.resize(1);
  view.shards[0].pageserver = facts.leader = facts.running_endpoints[1] = 1;
  EXPECT_EQ(stop_blockers(), "");
  EXPECT_THAT(check_may_stop(facts, config.nodes[0]).warnings, testing::SizeIs(4));
}

TEST_F(RestartRules, TenantsLeaveAlsoToANodeThatHasJustReturnedAndTimelinesStay) {
  view.shards[0].pageserver = 1;
  view.shards[0].secondary = 3;
  view.pageservers[1].health.is_held_back = view.pageservers[2].health.is_held_back = true;
  EXPECT_THAT(stop_blockers(), testing::HasSubstr("another pageserver: 1"));
  const std::vector<placement::Move> moves = placement::plan(view, {}, {}, {}).moves;
  ASSERT_THAT(moves, testing::SizeIs(1));
  EXPECT_EQ(moves[0].kind, placement::Move::Kind::kMigrate);
  EXPECT_EQ(moves[0].to, 3u);
  // The source serves the computes until the move has finished.
  view.shards[0].pageserver = 3;
  view.shards[0].in_progress = {moves[0]};
  EXPECT_THAT(stop_blockers(), testing::HasSubstr("another pageserver: 1"));
}

}  // namespace
}  // namespace helium::controller
