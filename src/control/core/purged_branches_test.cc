// Goal: the stored state does not grow with the number of branches that a project has purged.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <optional>

#include "control/core/usage.h"

namespace helium::control {
namespace {

class PurgedBranches : public testing::Test {
 protected:
  PurgedBranches() {
    std::string pattern = std::filesystem::temp_directory_path() / "helium purged XXXXXX";
    dir_ = mkdtemp(pattern.data());
    ::setenv("HELIUM_REPO_DIR", dir_.c_str(), 1);
    cluster_.emplace(state::Cluster::locate().value());
    const state::TimelineConfig timeline{
        .id = random_id<TimelineId>(), .branch_name = "main", .pg_version = 17, .branch = {.id = "br-main"}};
    cluster_->config.tenants = {{.id = tenant_, .timelines = {timeline}}};
    EXPECT_TRUE(cluster_->store());
  }
  ~PurgedBranches() override {
    cluster_.reset();
    ::unsetenv("HELIUM_REPO_DIR");
    std::filesystem::remove_all(dir_);
  }

  const TenantId tenant_ = random_id<TenantId>();
  std::filesystem::path dir_;
  std::optional<state::Cluster> cluster_;
};

TEST_F(PurgedBranches, OnlyTheLargestKeepTheirUsageEntriesAndTheTotalIsExact) {
  UsageByBranch purged;
  for (int i = 1; i <= 100; ++i) purged[fmt::format("br-{}", i)] = {1, 1.0 * i};
  const UsageByBranch existing{{"br-main", {1, 1}}};
  for (const UsageByBranch& added : {existing, purged, existing, existing})
    ASSERT_TRUE(add_usage(*cluster_, {{tenant_, added}}, 0));
  for (const Period period : {Period::kHour, Period::kDay, Period::kMonth}) {
    UsageByBranch usage = load_usage(*cluster_, tenant_, period, 0).value();
    EXPECT_EQ(usage.size(), kPurgedBranchEntriesMax + 2);
    EXPECT_EQ(usage["br-main"].compute_seconds, 3);
    EXPECT_EQ(usage[kPurgedBranchesId].compute_seconds, 50 * 51 / 2);
    EXPECT_EQ(total_usage(usage).active_seconds, 103);
    EXPECT_EQ(total_usage(usage).compute_seconds, 5053);
  }
}

}  // namespace
}  // namespace helium::control
