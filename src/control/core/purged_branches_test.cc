// Goal: the stored state does not grow with the number of branches that a project has purged.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <optional>

#include "control/core/purged_branches.h"
#include "control/core/usage.h"
#include "control/store/endpoint_records.h"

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

TEST_F(PurgedBranches, TheirDocumentsAreRemovedAndThoseOfOtherBranchesStay) {
  const auto kinds = {"jwks", "jwks_keys", "data_api", "replaced_primaries", "id_reservation"};
  std::vector<state::Document> documents{{"jwks", "all branches", to_string(tenant_), "{}"}};
  for (const char* id : {"br-main", "br-purged"}) {
    for (const char* kind : kinds)
      documents.push_back({kind, id, to_string(tenant_), fmt::format(R"({{"branch_id":"{}"}})", id)});
  }
  ASSERT_TRUE(cluster_->state().put(documents));
  for (const char* id : {"br-main", "br-purged"}) {
    ASSERT_TRUE(cluster_->update([&](state::ClusterConfig& config) {
      return stage_removal_of_branch_documents(*cluster_, config.tenants[0], id);
    }));
  }
  for (const state::Document& each : documents)
    EXPECT_EQ(cluster_->state().find(each.kind, each.id).has_value(), each.id != "br-purged")
        << each.kind << " " << each.id;
}

TEST_F(PurgedBranches, AWakeFailureIsRemovedWithItsEndpoint) {
  ASSERT_TRUE(cluster_->state().put({{kWakeFailureKind, "test", to_string(tenant_), "{}"}}));
  ASSERT_TRUE(remove_endpoint_record(*cluster_, "test"));
  EXPECT_FALSE(cluster_->state().find(kWakeFailureKind, "test"));
}

}  // namespace
}  // namespace helium::control
