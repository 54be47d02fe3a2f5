// Goal: a restore never reuses an id, keeps what has survived, and knows when commits may be lost.

#include <gtest/gtest.h>

#include "control/nodes/node_rules.h"
#include "control/restore/restored_config.h"

namespace helium::restore {
namespace {

// Node 1 has the safekeepers 1 to 3, and the nodes 2 and 3 have the safekeepers 4 and 5.
state::ClusterConfig three_nodes() {
  state::ClusterConfig config;
  config.auth = true;
  config.object_store = "s3://bucket";
  config.safekeepers = state::make_safekeepers(3, 5454, 7676);
  nodes::set_first_address(config, {.name = "a", .host = "a", .zone = "zone-a"}).value();
  for (const char* name : {"b", "c"})
    nodes::add_node(config, {.name = name, .host = name, .zone = name, .roles = state::all_node_roles()}).value();
  for (const state::NodeId id : {2, 3}) config.find_node(id)->roles.erase(state::NodeRole::kControl);
  state::TimelineConfig timeline{.id = random_id<TimelineId>(), .branch_name = "main"};
  timeline.members = {1, 4, 5};
  config.tenants = {{.id = random_id<TenantId>(), .timelines = {timeline}, .shards = {{1}}},
                    {.id = random_id<TenantId>(), .shards = {{2}}}};
  return config;
}

TEST(NodeReplacement, CommitsAreSafeOnlyIfMostMembersHaveSurvived) {
  const state::ClusterConfig config = three_nodes();
  EXPECT_TRUE(check_survivors_have_all_commits(config, {.nodes = {2, 3}}));
  EXPECT_TRUE(check_survivors_have_all_commits(config, {.nodes = {2}, .safekeeper_dirs = {1}}));
  EXPECT_FALSE(check_survivors_have_all_commits(config, {.nodes = {2}, .safekeeper_dirs = {2, 3}}));
  EXPECT_FALSE(check_survivors_have_all_commits(config, {}));
}

TEST(NodeReplacement, TheNewFirstNodeHasNewIdsEvenAtTheOldAddress) {
  state::ClusterConfig config = three_nodes();
  ASSERT_TRUE(replace_lost_nodes(config, {.nodes = {2}}, {.name = "a", .host = "a"}, 2));
  remove_lost_pageservers(config);
  EXPECT_EQ(config.own_node, 201u);
  EXPECT_EQ(config.find_node(201)->zone, "zone-a");
  EXPECT_EQ(config.nodes.size(), 2u);
  EXPECT_EQ(config.active_safekeepers(), (std::vector<uint64_t>{4, 201}));
  EXPECT_NE(config.direct_address(*config.find_safekeeper(1)), config.direct_address(*config.find_safekeeper(201)));
  EXPECT_EQ(config.tenants[0].shards[0].pageserver, 201u);
  EXPECT_EQ(config.tenants[1].shards[0].pageserver, 2u);
  EXPECT_FALSE(replace_lost_nodes(config = three_nodes(), {.nodes = {2}}, {.name = "d", .host = "b"}, 2));
}

TEST(NodeReplacement, ADirectoryOfALostSafekeeperKeepsItsId) {
  state::ClusterConfig config = three_nodes();
  ASSERT_TRUE(replace_lost_nodes(config, {.nodes = {2}, .safekeeper_dirs = {1}}, {.name = "d", .host = "d"}, 3));
  EXPECT_EQ(config.active_safekeepers(), (std::vector<uint64_t>{1, 4}));
  EXPECT_EQ(config.find_safekeeper(1)->node, 301u);
  EXPECT_EQ(config.advertised_address(*config.find_safekeeper(1)).host, "d");
}

TEST(NodeReplacement, WithoutSurvivorsOneMachineRemainsThatKnowsNoAddressOfANode) {
  state::ClusterConfig config = three_nodes();
  ASSERT_TRUE(replace_lost_nodes(config, {}, {}, 2));
  ASSERT_TRUE(adapt_config(config, {.store = {"s3://copy", {}}, .port_offset = 100}, "/drill"));
  const std::string text = state::encode_config(config);
  for (const char* host : {"\"a\"", "\"b\"", "\"c\""}) EXPECT_FALSE(text.contains(host)) << text;
  const state::ClusterConfig stored = state::decode_config(text).value();
  EXPECT_FALSE(stored.has_network());
  EXPECT_EQ(stored.last_node_id, 200u);
  EXPECT_EQ(stored.active_safekeepers(), (std::vector<uint64_t>{201}));
  EXPECT_EQ(stored.find_safekeeper(201)->pg_port, 5554);
  EXPECT_EQ(stored.pageservers.size(), 1u);
  EXPECT_EQ(config.tenants[1].shards[0].pageserver, 201u);
}

}  // namespace
}  // namespace helium::restore
