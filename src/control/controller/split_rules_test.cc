#include "control/controller/split_rules.h"

#include <gtest/gtest.h>

#include "common/state/release.h"

namespace helium::controller {
namespace {

TEST(SplitRules, TheCountIsALargerPowerOfTwo) {
  for (int64_t count = -2; count <= 32; ++count)
    EXPECT_EQ(check_shard_count(4, count).has_value(), count == 8 || count == 16) << count;
}

TEST(SplitRules, AllNodesNeedTheSameRelease) {
  const uint32_t own = state::own_release().cluster_version;
  const state::ClusterConfig config{.nodes = {{.id = 1, .host = "a"}}, .cluster_version = own};
  nodes::RecentReports reports;
  reports[1].cluster_version = own;
  EXPECT_TRUE(check_one_release(config, reports));
  reports[2].cluster_version = own + 1;
  EXPECT_FALSE(check_one_release(config, reports));
}

TEST(SplitRules, EachDiskNeedsSpaceForItsNewShardsUpToItsBudget) {
  state::ClusterConfig config{.pageservers = {{.id = 1, .node = 1}, {.id = 2, .node = 2}}};
  const auto fits = [&](uint64_t first, uint64_t second, uint64_t store) {
    return check_space_for_split(config, {}, {.shards = 4, .pageservers = {1, 2}}, 4000,
                                 {{{1, first}, {2, second}}, store})
        .has_value();
  };
  EXPECT_TRUE(fits(1000, 2000, 3000));
  EXPECT_FALSE(fits(999, 2000, 3000));
  EXPECT_FALSE(fits(1000, 1999, 3000));
  EXPECT_FALSE(fits(1000, 2000, 2999));
  config.pageservers[1].disk_budget = "1kB";
  EXPECT_TRUE(fits(1000, 1024, 3000));
}

TEST(SplitRules, AnAutomaticSplitCountsOwnBlocksAndWaitsAfterACancellationOrARefusal) {
  using enum control::SplitStatus;
  constexpr state::UnixMillis kHourMs = 3'600'000;
  clients::TenantShards shards{.map = {.splits = {0, 1}}, .shards = {{.physical_bytes = 200}, {.physical_bytes = 100}}};
  EXPECT_TRUE(is_automatic_split_due(shards, 149, {kFinished}, 0));
  EXPECT_FALSE(is_automatic_split_due(shards, 150, {}, 0));
  EXPECT_FALSE(is_automatic_split_due(shards, 0, {}, 0));
  EXPECT_FALSE(is_automatic_split_due(shards, 149, {kFailed}, kHourMs - 1));
  EXPECT_TRUE(is_automatic_split_due(shards, 149, {kFailed}, kHourMs));
  EXPECT_FALSE(is_automatic_split_due(shards, 149, {kCanceled}, 23 * kHourMs));
  shards.shards[0].unfiltered_bytes = 200;
  EXPECT_FALSE(is_automatic_split_due(shards, 149, {}, 0));
}

}  // namespace
}  // namespace helium::controller
