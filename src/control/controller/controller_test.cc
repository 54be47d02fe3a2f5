#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <random>

#include "control/clients/placement/choice.h"
#include "control/controller/moves.h"
#include "control/controller/report.h"
#include "control/core/safekeeper_change.h"

namespace helium::controller {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

// Node 1 has the safekeepers 1 to 3, and node N has safekeeper N + 2. Nodes 2 and 4 share a zone.
state::ClusterConfig four_nodes() {
  state::ClusterConfig config{.nodes = {}, .last_node_id = 0};
  config.safekeepers = state::make_safekeepers(3, 5454, 7676);
  for (const char* zone : {"a", "b", "c", "b"}) {
    const state::NodeId id = ++config.last_node_id;
    config.nodes.push_back({.id = id, .name = fmt::format("n{}", id), .host = "host", .zone = zone, .roles = {}});
    if (id > 1) config.safekeepers.push_back({.id = id + 2, .pg_port = 5454, .http_port = 7676, .node = id});
  }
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
  ASSERT_TRUE(control::add_safekeeper_to_node(config, 3));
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

TEST(Surveyor, AMemberIsBehindIfItLacksWhatWasCommittedAtThePreviousSurvey) {
  state::ClusterConfig config = four_nodes();
  const TenantTimelineId id = add_timeline(config, {1, 2, 3});
  std::map<uint64_t, clients::SafekeeperListing> all;
  Listings responding;
  const auto report = [&](uint64_t member, uint64_t lsn) {
    all[member].timelines[id].copy = {clients::WalCopy::State::kPresent, 1, Lsn(lsn), Lsn(lsn)};
    responding[member] = &all[member];
  };
  Surveyor surveyor;
  report(1, 200);
  surveyor.update(config, {}, std::nullopt, responding);
  report(1, 400);
  report(2, 200);
  report(3, 199);
  EXPECT_THAT(surveyor.update(config, {}, std::nullopt, responding)->at(id).members_behind, ElementsAre(3));
}

TEST(Surveyor, FindsAMemberWithAnOlderGeneration) {
  state::ClusterConfig config = four_nodes();
  const TenantTimelineId id = add_timeline(config, {1, 2, 3});
  config.find_timeline(id)->generation = 3;
  for (const uint32_t generation : {0, 2, 3}) {  // A timeline that is still loading has none.
    clients::SafekeeperListing listing;
    listing.timelines[id].generation = generation;
    const Survey survey = *Surveyor().update(config, {}, std::nullopt, {{1, &listing}});
    EXPECT_EQ(build_view(config, {}, {}, survey, {}).timelines[0].has_outdated_member, generation == 2);
  }
}

TEST(Surveyor, AgreesWithANewOneAfterAnyChangesAndKeepsItsResultWithoutThem) {
  using enum clients::WalCopy::State;
  std::mt19937 random(1);
  state::ClusterConfig config = four_nodes();
  std::vector<TenantTimelineId> ids;
  for (int i = 0; i < 4; ++i) ids.push_back(add_timeline(config, {1, 2, 3}));
  std::map<uint64_t, clients::SafekeeperListing> all;
  Listings responding;
  Records records;
  Surveyor surveyor;
  surveyor.update(config, records, std::nullopt, responding);
  for (int step = 0; step < 3000; ++step) {
    TenantTimelineId& id = ids[random() % ids.size()];
    const uint64_t safekeeper = 1 + random() % 4, action = random() % 12;
    const auto generation = static_cast<uint32_t>(1 + random() % 2);
    std::set<TenantId> changed;
    if (action == 0) {
      if (responding.erase(safekeeper) == 0) responding[safekeeper] = &all[safekeeper];
    } else if (action == 1) {
      if (records.moves.erase(id) == 0) records.moves[id] = {};
    } else if (action <= 3) {
      state::TimelineConfig& timeline = *config.find_timeline(id);
      timeline.generation = generation;
      if (action == 3) timeline.id = id.timeline = random_id<TimelineId>();
      changed.insert(id.tenant);
    } else {
      const clients::WalCopy copy{action == 4 ? kDamaged : kPresent, 1, Lsn(random() % 9), Lsn(random() % 9)};
      all[safekeeper].timelines[id] = {.copy = copy, .generation = generation};
      if (action == 5) all[safekeeper].timelines.erase(id);
      all[safekeeper].changed.insert(id);
    }
    surveyor.update(config, records, changed, responding);
    // A member counts as behind only in the second survey.
    const auto survey = surveyor.update(config, records, std::set<TenantId>(), responding);
    ASSERT_TRUE(*survey == *Surveyor().update(config, records, std::nullopt, responding)) << "step " << step;
    ASSERT_TRUE(survey == surveyor.update(config, records, std::set<TenantId>(), responding));
  }
}

TEST(PlacementStatus, SummarizesEachRuleAndCountsANewcomerAsNeeded) {
  state::ClusterConfig config = four_nodes();
  TenantTimelineId id;
  for (int i = 0; i < 5; ++i) id = add_timeline(config, {1, 2, 3});
  Records records;
  records.moves[id] = {.shard = id.tenant, .timeline = id.timeline, .from = 1, .to = 4};
  const placement::ClusterView view = build_view(config, records, view_daemons(config, records, {}), {}, {});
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
