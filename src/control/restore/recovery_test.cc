// Goal: a recovered branch looks the same to its users, and no password that was replaced becomes valid again.
// Method: apply recoveries to small states, and query them with the rules that the API uses.
#include "control/restore/recovery.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "control/core/branch_parents.h"
#include "control/core/branch_rules.h"
#include "control/restore/restored_config.h"
#include "control/store/history_timelines.h"

namespace helium::restore {
namespace {

constexpr TimelineId kMain{{1}}, kDev{{2}};

state::TenantConfig main_and_dev() {
  state::TenantConfig tenant;
  tenant.timelines.push_back({.id = kMain, .branch_name = "main", .start_lsn = Lsn(8), .members = {1, 2, 3}});
  tenant.timelines.push_back({.id = kDev, .branch_name = "dev", .ancestor_id = kMain, .start_lsn = Lsn(80)});
  for (state::TimelineConfig& each : tenant.timelines.change_all()) each.branch.id = "br-" + each.branch_name;
  return tenant;
}

Recovery continued(const TimelineId& id, uint64_t end) {
  return {.kind = Recovery::Kind::kContinued, .timeline = id, .end_timeline = id, .end_lsn = Lsn(end)};
}

TEST(Recovery, BranchesKeepTheirIdsParentsAndBranchPointsThroughSeveralRecoveries) {
  state::TenantConfig tenant = main_and_dev();
  for (const uint64_t end : {160, 320}) {
    for (const char* name : {"main", "dev"}) apply_recovery(tenant, continued(tenant.find_branch(name)->id, end));
  }
  const state::TimelineConfig &main = *tenant.find_branch("main"), &dev = *tenant.find_branch("dev");
  EXPECT_EQ(std::ranges::count_if(tenant.timelines, &state::Branch::is_listed, &state::TimelineConfig::branch), 2);
  EXPECT_EQ(main.branch.id, "br-main");
  EXPECT_TRUE(main.members.empty());
  EXPECT_EQ(&control::default_branch(tenant), &main);
  EXPECT_EQ(control::parent_of(tenant, main), nullptr);
  EXPECT_EQ(control::parent_of(tenant, dev), &main);
  EXPECT_EQ(state::first_timeline_of(tenant, dev).start_lsn, Lsn(80));
  EXPECT_EQ(state::predecessor_of(tenant, *tenant.find_timeline(kDev)), nullptr);  // The history of main is not dev's.
  EXPECT_FALSE(control::check_may_start(tenant, *tenant.find_timeline(kMain)));
  EXPECT_TRUE(control::due_expiry_tasks(tenant, {1, 1}, 0).empty());
}

TEST(Recovery, CommitsThatReplaceTheLostEndOfAFollowedHistoryHaveTheirOwnTimes) {
  state::TenantConfig tenant = main_and_dev();
  tenant.find_timeline(kMain)->first_copy_lsn = Lsn(40);
  tenant.find_timeline(kMain)->cutover_lsn = Lsn(200);
  EXPECT_EQ(apply_recovery(tenant, continued(kMain, 160)).logically_followed_until(), Lsn(160));
}

TEST(Recovery, AHistoryTimelineIsPurgedWhenNothingDependsOnIt) {
  state::TenantConfig tenant = main_and_dev();
  const Recovery moved{.kind = Recovery::Kind::kMovedBack, .timeline = kDev, .end_timeline = kMain, .end_lsn = Lsn(40)};
  EXPECT_EQ(apply_recovery(tenant, moved).ancestor_id, kMain);
  EXPECT_EQ(control::due_expiry_tasks(tenant, {1, 1}, 1000), (std::vector<control::ExpiryTask>{{true, kDev}}));
}

TEST(Recovery, OnlyTheRemainingStepsOfAnOperationFollowTheSuccessor) {
  using enum control::StepKind;
  control::Operation operation{.steps = {{kClose, kMain}, {kSwap, kDev, kMain}}, .next_step = 1};
  const Recovery recovery = continued(kMain, 160);
  ASSERT_TRUE(redirect_operation(operation, recovery));
  EXPECT_EQ(operation.steps, (std::vector<control::Step>{{kClose, kMain}, {kSwap, kDev, recovery.successor_id()}}));
  EXPECT_NE(continued(kMain, 168).successor_id(), recovery.successor_id());
}

control::Catalog observed_catalog() {
  return {.roles = {{"owner", {.verifier = "a", .verifier_lsn = 100}},
                    {"app", {.verifier = "b", .verifier_lsn = 200}},
                    {"by_sql", {.verifier = "c", .verifier_lsn = 150, .is_set_by_sql = true}}},
          .databases = {{"neondb", {.owner = "owner"}}, {"scratch", {.owner = "by_sql"}}},
          .seen_lsn = 200};
}

TEST(RewindCatalog, OnlyPasswordsFromTheLostWalAreSetAgain) {
  EXPECT_EQ(rewind_catalog(observed_catalog(), Lsn(200)), observed_catalog());
  control::Catalog catalog = rewind_catalog(observed_catalog(), Lsn(160));
  EXPECT_TRUE(catalog.sets_passwords && !catalog.creates && !catalog.clears_passwords);
  EXPECT_TRUE(catalog.roles["app"].is_pending);
  EXPECT_FALSE(catalog.roles["owner"].is_pending || catalog.roles["by_sql"].is_pending);
}

TEST(RewindCatalog, ALostFirstStartIsRepeated) {
  control::Catalog catalog = observed_catalog();
  catalog.cleared_lsn = 100;  // Before that, the branch had the passwords of its protected parent.
  catalog = rewind_catalog(catalog, Lsn(50));
  EXPECT_TRUE(catalog.creates && catalog.clears_passwords);
  EXPECT_FALSE(catalog.roles.contains("by_sql") || catalog.databases.contains("scratch"));
  EXPECT_TRUE(catalog.roles.contains("owner") && catalog.databases.contains("neondb"));
}

TEST(AdaptConfig, MovesPortsAndEndsMigrations) {
  state::ClusterConfig config{.safekeepers = state::make_safekeepers(3, 5454, 7676)};
  config.tenants.emplace_back().shards[0].moving_to = 2;
  ASSERT_TRUE(adapt_config(config, {.store = {"/new/object_store", {}}, .port_offset = 10}, "/new"));
  EXPECT_EQ(config.object_store, "");
  EXPECT_EQ(config.safekeepers[2].pg_port, 5466);
  EXPECT_EQ(config.proxy.listen.port, 4442);
  EXPECT_EQ(config.tenants[0].shards[0].pageserver, 2u);
  EXPECT_FALSE(config.tenants[0].shards[0].moving_to);
  EXPECT_FALSE(adapt_config(config, {.store = {}, .port_offset = 5000}, "/new"));
}

}  // namespace
}  // namespace helium::restore
