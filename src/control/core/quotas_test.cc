// Goal: a limit refuses exactly the changes that add objects beyond it. Method: compare counts before and after.
#include "control/core/quotas.h"

#include <gtest/gtest.h>

#include "control/core/operations/operation_store.h"

namespace helium::control {
namespace {

TEST(Quotas, OnlyGrowthBeyondALimitIsRefused) {
  const state::ControlConfig limits{.projects_max = 2, .branches_max = 2, .endpoints_max = 2};
  for (const auto count : {&ObjectCounts::projects, &ObjectCounts::branches, &ObjectCounts::endpoints}) {
    const auto is_allowed = [&](size_t from, size_t to) {
      ObjectCounts before, after;
      before.*count = from;
      after.*count = to;
      return check_limits(limits, before, after).has_value();
    };
    EXPECT_TRUE(is_allowed(1, 2));
    EXPECT_FALSE(is_allowed(2, 3));
    EXPECT_FALSE(is_allowed(0, 3));
    EXPECT_TRUE(is_allowed(5, 5));
    EXPECT_TRUE(is_allowed(5, 4));
  }
}

TEST(Quotas, DeletedObjectsHaveALimitOfTheirOwn) {
  const state::ControlConfig limits{.projects_max = 2, .branches_max = 3};
  EXPECT_TRUE(
      check_limits(limits, {.stored_projects = 3, .stored_branches = 5}, {.stored_projects = 4, .stored_branches = 6}));
  EXPECT_FALSE(check_limits(limits, {.stored_projects = 4}, {.stored_projects = 5}));
  EXPECT_FALSE(check_limits(limits, {.stored_branches = 6}, {.stored_branches = 7}));
  EXPECT_TRUE(check_limits(limits, {.branches = 1, .stored_branches = 9}, {.branches = 2, .stored_branches = 9}));
}

TEST(Quotas, ASuspensionIsStillRecognizedAfterARestart) {
  Operation operation = quota_suspension({.name = "main", .tenant = random_id<TenantId>()});
  EXPECT_TRUE(is_quota_suspension(*decode_operation(encode_operation(operation))));
  operation.steps.front().input.clear();
  EXPECT_FALSE(is_quota_suspension(operation));
}

}  // namespace
}  // namespace helium::control
