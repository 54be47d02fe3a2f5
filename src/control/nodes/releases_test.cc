#include "control/nodes/releases.h"

#include <gtest/gtest.h>

#include "control/nodes/control_health.h"

namespace helium::nodes {
namespace {

class ThreeControlNodes : public testing::Test {
 protected:
  ThreeControlNodes() {
    config_.cluster_version = 5;
    for (const state::NodeId id : {1, 2, 3}) {
      config_.nodes.push_back({.id = id, .name = std::to_string(id), .roles = state::all_node_roles()});
      reports_[id].cluster_version = 6;
    }
  }

  state::ClusterConfig config_{.nodes = {}};
  RecentReports reports_;
};

TEST_F(ThreeControlNodes, ANodeNeedsTheClustersVersionOrTheNextOne) {
  for (const uint32_t version : {0, 4, 5, 6, 7})
    EXPECT_EQ(check_node_release(config_, {"x", version}).has_value(), version == 5 || version == 6) << version;
}

TEST_F(ThreeControlNodes, AnUpgradeBecomesFinalOnlyIfEverythingRunsTheNewRelease) {
  const state::Release own{"new", 6};
  EXPECT_EQ(version_to_finalize(config_, reports_, own), 6u);
  EXPECT_FALSE(version_to_finalize(config_, reports_, {"old", 5}));
  reports_[3].outdated_daemons = {"safekeeper-3"};
  EXPECT_FALSE(version_to_finalize(config_, reports_, own));
  reports_[3] = {.cluster_version = 5};
  EXPECT_FALSE(version_to_finalize(config_, reports_, own));
  reports_.erase(3);
  EXPECT_FALSE(version_to_finalize(config_, reports_, own));
}

TEST_F(ThreeControlNodes, AFailedEtcdMemberPutsTheMajorityAtRisk) {
  reports_[2].daemons = {{"control", true}, {"etcd", true}, {"safekeeper-2", false}};
  EXPECT_FALSE(check_control_nodes(config_, reports_).is_majority_at_risk());
  reports_[2].daemons[1].is_healthy = false;
  EXPECT_TRUE(check_control_nodes(config_, reports_).is_majority_at_risk());
}

}  // namespace
}  // namespace helium::nodes
