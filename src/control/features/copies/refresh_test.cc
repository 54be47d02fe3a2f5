// Goal: generations expire and are flagged exactly when they should, and a refresh leaves its branch usable.

#include "control/features/copies/refresh.h"

#include <gtest/gtest.h>

#include "control/core/branch_parents.h"
#include "control/core/branch_rules.h"
#include "control/core/operations/step_outcome.h"
#include "control/features/copies/copy_rules.h"

namespace helium::control {
namespace {

constexpr state::UnixMillis kHourMs = 3'600'000;

// Returns a project with the branch "masked", and a child that has been reset before.
state::TenantConfig masked_project() {
  state::TenantConfig tenant{.id = random_id<TenantId>()};
  const auto root = random_id<TimelineId>();
  tenant.timelines.emplace_back(state::TimelineConfig{
      .id = root, .branch_name = "masked", .system_id = "1", .branch = {.id = "br-masked"}, .copy_root = root});
  tenant.timelines.emplace_back(state::TimelineConfig{.id = random_id<TimelineId>(),
                                                      .branch_name = "child",
                                                      .ancestor_id = root,
                                                      .system_id = "1",
                                                      .branch = {.id = "br-child"},
                                                      .copy_root = root});
  return tenant;
}

TEST(Refresh, TheBranchMovesAndItsChildRetainsTheOldGeneration) {
  state::ClusterConfig config;
  state::TenantConfig& tenant = config.tenants.emplace_back(masked_project());
  const TimelineId old = tenant.timelines.at(0).id;
  const state::Instant now{1, 1};
  Operation operation{.tenant = tenant.id};
  ASSERT_TRUE(plan_refresh(tenant, operation, old, 15, {}, now));
  EXPECT_EQ(operation.steps.front().kind, StepKind::kCopy);
  EXPECT_TRUE(check_no_conflict({.tenant = tenant.id, .shares = {"br-masked"}}, {operation}));
  EXPECT_FALSE(check_no_conflict({.tenant = tenant.id, .holds = {"br-masked"}}, {operation}));
  while (operation.is_open()) apply_step_outcome(config, operation, Lsn(8), now);

  EXPECT_NE(tenant.find_branch("masked")->id, old);
  EXPECT_EQ(parent_of(tenant, *tenant.find_branch("child")), tenant.find_branch("masked"));
  EXPECT_TRUE(due_expiry_tasks(tenant, now, kHourMs).empty());
  EXPECT_TRUE(due_promotions(tenant, now, kHourMs).empty());
  tenant.timelines.erase_if([](const state::TimelineConfig& each) { return each.branch_name == "child"; });
  EXPECT_EQ(due_expiry_tasks(tenant, now, kHourMs), (std::vector<ExpiryTask>{{true, old}}));
}

TEST(Refresh, OnlyAReplacedGenerationExpires) {
  state::TenantConfig tenant = masked_project();
  Refresh refresh{.branch_id = "br-masked", .max_age_seconds = 3600};
  add_generation(refresh, {.system_id = "1"}, "1", false, kHourMs);
  add_generation(refresh, {.system_id = "lost in a crash"}, "1", false, 2 * kHourMs);
  refresh.generations = review_generations(refresh, tenant, 9 * kHourMs);
  ASSERT_EQ(refresh.generations.size(), 1u);
  EXPECT_FALSE(refresh.generations[0].is_expired);

  add_generation(refresh, {.system_id = "2"}, "1", false, 10 * kHourMs);
  find_branch_by_id(tenant, "br-masked")->system_id = "2";
  EXPECT_FALSE(review_generations(refresh, tenant, 11 * kHourMs - 1)[0].is_expired);
  EXPECT_TRUE(review_generations(refresh, tenant, 11 * kHourMs)[0].is_expired);
  refresh.max_age_seconds = 0;
  EXPECT_FALSE(review_generations(refresh, tenant, 99 * kHourMs)[0].is_expired);
}

TEST(Refresh, OnlyATemporaryFailureIsRetriedBeforeTheNextScheduledTime) {
  Refresh refresh{.schedule = {.items = {{"daily"}}, .served_at = kHourMs}, .failed_at = kHourMs};
  EXPECT_FALSE(refresh.is_due(23 * kHourMs));
  EXPECT_TRUE(refresh.is_due(24 * kHourMs));
  refresh.may_retry = true;
  EXPECT_FALSE(refresh.is_due(2 * kHourMs - 1));
  EXPECT_TRUE(refresh.is_due(2 * kHourMs));
  refresh.schedule.items.clear();
  EXPECT_FALSE(refresh.is_due(24 * kHourMs));
}

TEST(Refresh, RulesAreStricterIfTheyHideWhatWasCopied) {
  const auto rule = [](const char* column, const char* kind, const char* function = "") {
    return std::vector<MaskingRule>{{"db", "public", "t", column, kind, {}, function}};
  };
  EXPECT_TRUE(are_rules_stricter(rule("a", "keep"), rule("a", "email")));
  EXPECT_TRUE(are_rules_stricter(rule("*", "keep"), rule("a", "null")));
  EXPECT_TRUE(are_rules_stricter(rule("a", "keep"), rule("*", "empty")));
  EXPECT_TRUE(are_rules_stricter(rule("a", "expression", "a"), rule("a", "expression", "left(a, 1)")));
  EXPECT_FALSE(are_rules_stricter(rule("a", "expression", "a"), rule("a", "expression", "a")));
  EXPECT_FALSE(are_rules_stricter(rule("a", "keep"), rule("added", "email")));
  EXPECT_FALSE(are_rules_stricter(rule("a", "email"), rule("a", "keep")));
  EXPECT_FALSE(are_rules_stricter(rule("*", "empty"), rule("*", "empty")));
}

}  // namespace
}  // namespace helium::control
