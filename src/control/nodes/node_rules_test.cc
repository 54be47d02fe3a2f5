#include "control/nodes/node_rules.h"

#include <gtest/gtest.h>

#include "node/daemons/node_messages.h"

namespace helium::nodes {
namespace {

state::NodeConfig node_named(const std::string& name, const std::string& host) {
  return {.name = name, .host = host, .zone = name, .roles = state::all_node_roles(), .keys = {auth::PublicKey{{1}}}};
}

state::ClusterConfig one_machine() {
  return {.safekeepers = state::make_safekeepers(3, 5454, 7676), .auth = true, .object_store = "s3://helium"};
}

TEST(NodeRules, EachNodeGetsItsOwnDaemonsAndTheConfigurationKeepsThem) {
  state::ClusterConfig config = one_machine();
  EXPECT_EQ(set_first_address(config, node_named("a", "a.example.org")), 1u);
  EXPECT_EQ(add_node(config, node_named("b", "fd00::2")), 2u);
  EXPECT_EQ(to_string(config.direct_address(*config.find_safekeeper(3)).pg()), "a.example.org:5456");
  EXPECT_EQ(to_string(config.direct_address(*config.find_safekeeper(4)).pg()), "[fd00::2]:5454");
  EXPECT_EQ(config.find_pageserver(2)->node, 2u);
  EXPECT_TRUE(state::check_ports_differ(config));
  EXPECT_TRUE(state::decode_config(state::encode_config(config)).value().nodes == config.nodes);
}

TEST(NodeRules, ANodeNeedsItsOwnNameAndAnAddressThatOthersCanReach) {
  state::ClusterConfig config = one_machine();
  ASSERT_TRUE(set_first_address(config, node_named("a", "a")));
  EXPECT_EQ(add_node(config, node_named("a", "b")).error().code, ErrorCode::kExists);
  EXPECT_EQ(add_node(config, node_named("b", "a")).error().code, ErrorCode::kExists);
  for (const char* host : {"", "localhost", "127.0.0.2", "::1", "0.0.0.0", "b:7481", "b\nkey x"})
    EXPECT_EQ(add_node(config, node_named("b", host)).error().code, ErrorCode::kInvalid) << host;
}

TEST(NodeRules, ANodeIsRemovedOnlyIfEachTimelineKeepsAMajorityOfIntactCopies) {
  state::ClusterConfig config = one_machine();
  ASSERT_TRUE(set_first_address(config, node_named("a", "a")));
  for (const char* name : {"b", "c"}) {
    state::NodeConfig node = node_named(name, name);
    node.roles = {state::NodeRole::kSafekeeper};
    ASSERT_TRUE(add_node(config, node));
  }
  state::TimelineConfig timeline;
  timeline.members = timeline.confirmed_by = {1, 4, 5};
  config.tenants.emplace_back().timelines = {timeline};
  const auto all = [](const TenantTimelineId&, uint64_t) { return true; };
  EXPECT_FALSE(remove_node(config, 1, all));
  EXPECT_FALSE(remove_node(config, 2, [](const TenantTimelineId&, uint64_t safekeeper) { return safekeeper != 5; }));
  ASSERT_TRUE(remove_node(config, 2, all));
  EXPECT_EQ(config.find_safekeeper(4)->role, state::SafekeeperRole::kRetired);
  EXPECT_FALSE(remove_node(config, 3, all));
  EXPECT_EQ(add_node(config, node_named("b", "b")), 4u);
  EXPECT_EQ(config.safekeepers.back().id, 6u);
  EXPECT_EQ(config.direct_address(*config.find_safekeeper(6)).host, "b");
  EXPECT_EQ(config.direct_address(*config.find_safekeeper(4)).host, kLostHost);
}

TEST(NodeRules, ARemovalMustAlsoKeepAMajorityOfTheMembersAfterAChange) {
  state::ClusterConfig config = one_machine();
  ASSERT_TRUE(set_first_address(config, node_named("a", "a")));
  for (const char* name : {"b", "c", "d"}) ASSERT_TRUE(add_node(config, node_named(name, name)));
  state::TimelineConfig timeline;
  timeline.members = timeline.confirmed_by = {1, 4, 5};
  config.tenants.emplace_back().timelines = {timeline};
  // Safekeeper 6 on node 4 replaces safekeeper 5 on node 3, and has no copy yet.
  const std::vector<clients::MemberChange> changes{{{}, 5, 6}};
  const auto has_copy = [](const TenantTimelineId&, uint64_t safekeeper) { return safekeeper != 6; };
  EXPECT_TRUE(check_changes_survive_removal(config, 2, {}, has_copy));
  EXPECT_FALSE(check_changes_survive_removal(config, 2, changes, has_copy));
  EXPECT_TRUE(check_changes_survive_removal(config, 3, changes, has_copy));
  EXPECT_TRUE(check_changes_survive_removal(config, 4, changes, has_copy));
}

TEST(NodeRules, ARenewalListsBothKeysAndALateReportChangesNothing) {
  using Keys = std::vector<auth::PublicKey>;
  const auth::PublicKey first{{1}}, second{{2}}, third{{3}};
  EXPECT_EQ(keys_after_report({first}, first, second), (Keys{first, second}));
  EXPECT_EQ(keys_after_report({first, second}, first, std::nullopt), (Keys{first, second}));
  EXPECT_EQ(keys_after_report({first, second}, second, std::nullopt), Keys{second});
  EXPECT_EQ(keys_after_report({second}, first, second), Keys{second});
  EXPECT_EQ(keys_after_report({second, third}, first, second), (Keys{second, third}));
  EXPECT_EQ(keys_after_report({first}, third, std::nullopt), Keys{first});
}

TEST(JoinProof, IsValidOnlyForItsTokenKeysDirectionAndBody) {
  using enum node::JoinDirection;
  const node::JoinKeys keys{{{1}}, {{2}}};
  node::ProvenMessage message = node::prove("token", keys, kRequest, "body");
  EXPECT_TRUE(node::is_proven(message, "token", keys, kRequest));
  EXPECT_FALSE(node::is_proven(message, "other", keys, kRequest));
  EXPECT_FALSE(node::is_proven(message, "token", keys, kResponse));
  EXPECT_FALSE(node::is_proven(message, "token", {{{3}}, keys.control}, kRequest));
  EXPECT_FALSE(node::is_proven(message, "token", {keys.node, {{3}}}, kRequest));
  message.body += " ";
  EXPECT_FALSE(node::is_proven(message, "token", keys, kRequest));
}

}  // namespace
}  // namespace helium::nodes
