#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "control/clients/placement/choice.h"
#include "control/controller/moves.h"
#include "control/controller/report.h"

namespace helium::controller {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

// Node 1 has the safekeepers 1 to 3, and node N has safekeeper N + 2. Nodes 2 and 4 share a zone.
state::ClusterConfig four_nodes() {
  state::ClusterConfig config;
  config.safekeepers = state::make_safekeepers(3, 5454, 7676);
  for (const char* zone : {"a", "b", "c", "b"}) {
    const state::NodeId id = ++config.last_node_id;
    config.nodes.push_back({.id = id, .name = fmt::format("n{}", id), .host = "host", .zone = zone, .roles = {}});
    if (id > 1) config.safekeepers.push_back({id + 2, 5454, 7676});
    for (state::SafekeeperConfig& each : config.safekeepers) each.node = each.node == 0 ? id : each.node;
  }
  config.pageservers.front().node = 1;
  return config;
}

TenantTimelineId add_timeline(state::ClusterConfig& config, const std::vector<uint64_t>& members) {
  const TenantTimelineId id{random_id<TenantId>(), random_id<TimelineId>()};
  config.tenants.push_back(
      {id.tenant, {{.id = id.timeline, .branch_name = "main", .members = members, .confirmed_by = members}}});
  return id;
}

TEST(NewTimelines, GoToTheLeastLoadedSafekeepersOfThreeZones) {
  state::ClusterConfig config = four_nodes();
  EXPECT_THAT(clients::choose_safekeepers(config, {}), ElementsAre(3, 4, 5));
  add_timeline(config, {3, 4, 5});
  EXPECT_THAT(clients::choose_safekeepers(config, {}), ElementsAre(3, 5, 6));
}

TEST(NewTimelines, UseANodeThatIsDownOrDrainingOnlyIfNoOtherIsFree) {
  state::ClusterConfig config = four_nodes();
  const clients::AvoidedDaemons down{.safekeepers = {5}, .down_safekeepers = {5}};
  EXPECT_THAT(clients::choose_safekeepers(config, down), ElementsAre(3, 4, 6));
  config.nodes[1].status = state::NodeStatus::kDraining;
  EXPECT_THAT(clients::choose_safekeepers(config, {}), ElementsAre(3, 5, 6));
  EXPECT_THAT(clients::choose_safekeepers(config, down), ElementsAre(3, 5, 6));
}

TEST(NewSafekeepers, GetAnIdAndPortsThatTheNodeHasNeverUsed) {
  state::ClusterConfig config = four_nodes();
  config.find_safekeeper(5)->role = state::SafekeeperRole::kRetired;
  config.nodes[2].port = 5455;
  ASSERT_TRUE(add_safekeeper_to_node(config, 3));
  EXPECT_EQ(config.safekeepers.back().id, 7u);
  EXPECT_EQ(config.safekeepers.back().advertised, (state::SafekeeperAddress{"host", 5456, 7677}));
}

TEST(View, IgnoresASurveyFromBeforeAChangeOfMembers) {
  using Copy = placement::MemberView::Copy;
  state::ClusterConfig config = four_nodes();
  const TenantTimelineId id = add_timeline(config, {3, 4, 5});
  const Survey survey{{id, {.generation = 1, .copies = {{3, Copy::kLost}}}}};
  EXPECT_EQ(build_view(config, {}, {}, survey, {}).timelines[0].members[0].copy, Copy::kLost);
  config.find_timeline(id)->generation = 3;
  EXPECT_EQ(build_view(config, {}, {}, survey, {}).timelines[0].members[0].copy, Copy::kUnknown);
}

TEST(PlacementStatus, SummarizesEachRuleAndCountsANewcomerAsNeeded) {
  state::ClusterConfig config = four_nodes();
  TenantTimelineId id;
  for (int i = 0; i < 5; ++i) id = add_timeline(config, {1, 2, 3});
  Records records;
  records.moves[id] = {.tenant = id.tenant, .timeline = id.timeline, .from = 1, .to = 4};
  const placement::ClusterView view = build_view(config, records, {}, {}, {});
  const placement::PlacementStatus status = describe_placement(config, view, placement::plan(view, {}, {}, {}), {});
  ASSERT_EQ(status.violations.size(), 2u);
  EXPECT_EQ(status.violations[0].rule, "shared_zone");
  EXPECT_THAT(status.violations[0].message, HasSubstr("and 2 more"));
  EXPECT_EQ(status.violations[1].rule, "no_secondary");
  EXPECT_THAT(status.moves.at(0).message, HasSubstr("from safekeeper 1 (node 'n1') to safekeeper 4 (node 'n2')"));
  EXPECT_FALSE(status.nodes[1].is_empty);
  EXPECT_TRUE(status.nodes[2].is_empty);
  EXPECT_FALSE(status.is_settled);
}

}  // namespace
}  // namespace helium::controller
