// Goal: only a real upgrade closes and replaces its branch, and only with a newer version.
#include "control/features/upgrade/upgrade_rules.h"

#include <gtest/gtest.h>

#include "common/state/error_codes.h"

namespace helium::control {
namespace {

Result<Operation> plan_upgrade_from_15(const UpgradeOptions& options) {
  state::TenantConfig tenant;
  for (const char* name : {"main", "child"}) {
    state::TimelineConfig timeline{.id = random_id<TimelineId>(), .pg_version = 15};
    timeline.branch_name = timeline.branch.id = name;
    tenant.timelines.push_back(timeline);
  }
  Operation operation;
  HELIUM_TRY(plan_upgrade(tenant, operation, tenant.find_branch("main")->id, options, ""));
  operation.steps.push_back({.kind = StepKind::kPutEndpoint, .endpoint = "new"});
  HELIUM_TRY(finish_upgrade_plan(tenant, operation));
  return operation;
}

TEST(UpgradeRules, TheBranchIsClosedFirstAndSwappedLast) {
  const Operation operation = plan_upgrade_from_15({.pg_version = 16}).value();
  EXPECT_EQ(operation.steps.front().kind, StepKind::kClose);
  EXPECT_EQ(operation.steps.back().kind, StepKind::kSwap);
  EXPECT_TRUE(operation.holds.contains("main"));
}

TEST(UpgradeRules, ADryRunLeavesTheBranchRunning) {
  const Operation operation = plan_upgrade_from_15({.pg_version = 16, .is_dry_run = true}).value();
  for (const StepKind kind : {StepKind::kClose, StepKind::kStopEndpoints, StepKind::kSwap})
    EXPECT_EQ(operation.find_step(kind), nullptr);
}

TEST(UpgradeRules, TheVersionMustBeNewer) {
  const Result<Operation> refused = plan_upgrade_from_15({.pg_version = 15});
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, kNotAllowed);
}

}  // namespace
}  // namespace helium::control
