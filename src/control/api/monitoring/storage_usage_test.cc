// Goal: a sleeping project's byte-hours follow from its last record.

#include <gtest/gtest.h>
#include "control/api/monitoring/storage_usage.h"

namespace helium::api {
namespace {

TEST(StorageUsage, ANewMonthKeepsOnlyTheSize) {
  constexpr int64_t kHour = 3'600'000;
  StorageUsage usage{.time = kHour, .stored_bytes = 100, .written_bytes = {{"main", 7}}};
  for (const int hours : {3, 2}) usage.advance_to(hours * kHour);
  EXPECT_EQ(usage.byte_hours, 200);
  EXPECT_EQ(usage.written_bytes.size(), 1u);
  usage.advance_to(((31 + 28) * 24 + 5) * kHour);
  EXPECT_EQ(usage.byte_hours, 500);
  EXPECT_TRUE(usage.written_bytes.empty());
}

TEST(StorageUsage, TheWalOfTheSmallerPurgedBranchesIsAddedUp) {
  const state::TenantConfig tenant{.timelines = {state::TimelineConfig{.branch = {.id = "br-main"}}}};
  StorageUsage usage{.written_bytes = {{"br-main", 1}}};
  for (uint64_t i = 1; i <= 100; ++i) usage.written_bytes[std::to_string(i)] = i;
  add_storage_report(tenant, nlohmann::json::object(), usage);
  EXPECT_EQ(usage.written_bytes.size(), control::kPurgedBranchEntriesMax + 2);
  EXPECT_EQ(usage.written_bytes["br-main"], 1u);
  EXPECT_EQ(usage.written_bytes[control::kPurgedBranchesId], 50u * 51 / 2);
}

}  // namespace
}  // namespace helium::api
