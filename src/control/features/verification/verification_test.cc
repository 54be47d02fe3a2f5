// Goal: scrubs and drills run when they should, reach every branch, and cannot reach the live cluster or change its
// store. Method: call the rules with a small configuration and chosen times.
#include <fmt/format.h>

#include "control/features/backup/verification.h"
#include <gtest/gtest.h>
#include "common/object_store/memory_store.h"
#include "common/object_store/read_only_store.h"
#include "control/features/verification/scratch_config.h"
#include "control/restore/backup_check.h"

namespace helium::verification {
namespace {

constexpr int64_t kDayMs = 86'400'000, kCreatedAt = 1000 * kDayMs;

// Returns three projects with three branches each, which are numbered from "00" to "22".
state::ClusterConfig three_projects() {
  state::ClusterConfig config;
  for (uint8_t project = 0; project < 3; ++project) {
    state::TenantConfig tenant{.project = {.created_at = kCreatedAt, .default_branch = fmt::format("{}0", project)}};
    tenant.id.bytes[0] = project + 1;
    for (uint8_t branch = 0; branch < 3; ++branch) {
      state::TimelineConfig timeline{.members = {7}, .branch = {.id = fmt::format("{}{}", project, branch)}};
      timeline.id.bytes[0] = branch + 1;
      tenant.timelines.emplace_back(timeline);
    }
    config.tenants.emplace_back(tenant);
  }
  return config;
}

TEST(Scrub, IsDueAfterItsIntervalAndSoonerWithDamage) {
  state::ClusterConfig config = three_projects();
  backup::ScrubRecord record;
  EXPECT_FALSE(backup::is_scrub_due(config, record, kCreatedAt + 6 * kDayMs));
  EXPECT_TRUE(backup::is_scrub_due(config, record, kCreatedAt + 7 * kDayMs));
  EXPECT_TRUE(backup::is_scrub_due(config, {.position = config.tenants[0].id}, kCreatedAt));
  record.damaged.emplace_back();
  EXPECT_TRUE(backup::is_scrub_due(config, record, kCreatedAt + kDayMs));
  config.control.scrub_seconds = 0;
  EXPECT_FALSE(backup::is_scrub_due(config, record, kCreatedAt + 99 * kDayMs));
}

TEST(Scrub, HarmlessDamageDoesNotDisplaceOtherDamage) {
  std::vector<backup::DamagedObject> damaged(50, {.blocks_restore = false});
  damaged.push_back({.key = "layer"});
  backup::ScrubRecord record;
  backup::set_damage(record, {}, damaged);
  ASSERT_EQ(record.damaged.size(), 10u);
  EXPECT_EQ(record.damaged[0].key, "layer");
  backup::set_damage(record, {}, {});
  EXPECT_TRUE(record.damaged.empty());
}

TEST(Scrub, ABranchThatIsPurgedDuringTheCheckIsNotMissing) {
  state::ClusterConfig before = three_projects(), after = before;
  const TenantId id = std::as_const(before).tenants[0].id;
  after.find_timeline({id, before.find_tenant(id)->timelines[1].id})->branch.is_purging = true;
  restore::mark_later_purges(*before.find_tenant(id), after);
  restore::BackupCheck check;
  ASSERT_TRUE(restore::add_tenant_backup(before, id, nlohmann::json::array(), check));
  EXPECT_EQ(check.damaged.size(), 2u);
}

TEST(Drill, IsRepeatedAfterAnInterruptionAndBecomesOverdue) {
  state::ClusterConfig config = three_projects();
  backup::DrillRecord record{.scheduled_since = kCreatedAt, .started_at = kCreatedAt};
  EXPECT_FALSE(backup::is_drill_due(config, record, kCreatedAt + 99 * kDayMs));
  config.control.drill_seconds = 7 * 86'400;
  EXPECT_TRUE(backup::is_drill_due(config, record, kCreatedAt + kDayMs));
  record.succeeded_at = kCreatedAt + 1;
  EXPECT_FALSE(backup::is_drill_due(config, record, kCreatedAt + kDayMs));
  EXPECT_FALSE(backup::verification_status(config, {}, record, kCreatedAt + 14 * kDayMs).is_drill_overdue);
  EXPECT_TRUE(backup::verification_status(config, {}, record, kCreatedAt + 15 * kDayMs).is_drill_overdue);
}

TEST(Drill, AllBranchesTakeTurnsAndAFailedOneIsAlwaysIncluded) {
  state::ClusterConfig config = three_projects();
  config.control.drill_branches = 2;
  backup::DrillRecord record{.failed = {{config.tenants[2].id, {"22"}}}};
  std::map<std::string, int> turns;
  for (int drill = 0; drill < 6; ++drill) {
    for (const auto& target : backup::choose_drill_targets(config, record, {}))
      for (const std::string& id : target.branch_ids) ++turns[id];
  }
  EXPECT_EQ(turns,
            (std::map<std::string, int>{
                {"00", 2}, {"01", 1}, {"02", 1}, {"10", 2}, {"11", 1}, {"12", 1}, {"20", 2}, {"21", 1}, {"22", 6}}));
}

TEST(Drill, TheScratchClusterHasNoAddressOfTheOriginal) {
  state::ClusterConfig config = three_projects();
  config.object_store = "s3://original";
  config.s3.endpoint = config.host = config.nodes[0].host = "original";
  config.storage_broker.advertised = config.pageservers[0].advertised = HostPort{"original", 1};
  config.pgpass = config.isolation.enabled = true;
  const state::ClusterConfig scratch = scratch_config(config, config.tenants[1].id, {1, 2, 3, 4, 5, 6});
  EXPECT_FALSE(state::encode_config(scratch).contains("original"));
  EXPECT_FALSE(scratch.pgpass);
  EXPECT_TRUE(scratch.isolation.enabled);
  EXPECT_EQ(scratch.tenants.size(), 1u);
}

TEST(Drill, ItsViewOfTheStoreRefusesEveryChange) {
  const auto store = std::make_shared<MemoryStore>();
  ASSERT_TRUE(store->put("a", as_bytes("1"), PutMode::kReplace));
  const auto view = read_only_store(store);
  EXPECT_TRUE(view->get("a"));
  EXPECT_FALSE(view->put("b", {}, PutMode::kReplace));
  EXPECT_FALSE(view->put_from("b", 1, [](uint64_t, MutableByteView) { return Status(); }));
  EXPECT_FALSE(view->copy("a", "b"));
  EXPECT_FALSE(view->remove("a"));
  EXPECT_FALSE(view->remove_many(std::vector<std::string>{"a"}));
  EXPECT_EQ(store->list("").value(), (std::vector<ObjectInfo>{{"a", 1}}));
}

}  // namespace
}  // namespace helium::verification
