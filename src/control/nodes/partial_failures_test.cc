// Goal: a node gives up its work only if the others do not have the same fault.

#include "control/nodes/partial_failures.h"

#include <gtest/gtest.h>

namespace helium::nodes {
namespace {

using namespace std::chrono_literals;

struct PartialFailures : ::testing::Test {
  state::ClusterConfig config;
  RecentReports reports;
  PartialFailures() {
    config.nodes.clear();
    config.pageservers.clear();
    for (state::NodeId id = 1; id <= 3; ++id) {
      const std::string name = std::to_string(id);
      config.nodes.push_back({.id = id, .name = name, .zone = name, .roles = state::all_node_roles()});
      config.pageservers.push_back({.id = id, .node = id});
      reports[id].store_working_seconds = 100;
    }
  }
};

TEST_F(PartialFailures, AFullDiskCountsWhileMostNodesAreHealthy) {
  reports[1].disk = {.free_bytes = 400 << 20, .total_bytes = uint64_t{1} << 40, .reserve_bytes = 1 << 30};
  EXPECT_EQ(find_nodes_with_bad_disks(config, reports), std::set<state::NodeId>{1});
  reports[2].disk.is_slow = true;
  EXPECT_TRUE(find_nodes_with_bad_disks(config, reports).empty());
  reports.erase(2);
  EXPECT_TRUE(find_nodes_with_bad_disks(config, reports).empty());
}

TEST_F(PartialFailures, OneBrokenLinkCutsNobodyOff) {
  reports[1].unreachable = {"relay-2"};
  EXPECT_TRUE(find_cut_off_nodes(config, reports).empty());
  reports[3].unreachable = {"relay-2"};
  EXPECT_EQ(find_cut_off_nodes(config, reports), std::set<state::NodeId>{2});
  for (auto& [id, report] : reports) report.unreachable = {"relay-1", "relay-2", "relay-3"};
  EXPECT_TRUE(find_cut_off_nodes(config, reports).empty());
}

TEST_F(PartialFailures, TheEndOfAStoreOutageMovesNothing) {
  reports[1].store_silent_seconds = 30;
  reports[1].store_working_seconds = 0;
  EXPECT_TRUE(lacks_store_alone(config, reports, 1));
  reports[2].store_working_seconds = reports[3].store_working_seconds = 10;
  EXPECT_FALSE(lacks_store_alone(config, reports, 1));
}

}  // namespace
}  // namespace helium::nodes
