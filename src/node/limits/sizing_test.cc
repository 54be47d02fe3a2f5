#include "node/limits/sizing.h"

#include <gtest/gtest.h>
#include "node/limits/frozen_memory.h"

namespace helium::limits {
namespace {

constexpr uint64_t kGigabyte = 1 << 30;

TEST(Sizing, AQuarterOfTheMemoryIsLeftUnlessTheOperatorChooses) {
  EXPECT_EQ(endpoint_capacity({2, 16 * kGigabyte}, std::nullopt).memory_bytes, 12 * kGigabyte);
  EXPECT_EQ(endpoint_capacity({2, 16 * kGigabyte}, 15 * kGigabyte).memory_bytes, 15 * kGigabyte);
  EXPECT_EQ(endpoint_capacity({2, 16 * kGigabyte}, 64 * kGigabyte).memory_bytes, 16 * kGigabyte);
}

TEST(Sizing, CoresAreOvercommittedButMemoryIsNot) {
  EXPECT_EQ(missing_resource({2, 12 * kGigabyte}, 3), std::nullopt);
  EXPECT_EQ(missing_resource({2, 12 * kGigabyte}, 3.25), "memory");
  EXPECT_EQ(missing_resource({2, 64 * kGigabyte}, 8), std::nullopt);
  EXPECT_EQ(missing_resource({2, 64 * kGigabyte}, 8.25), "processor time");
}

TEST(Sizing, NoLimitExceedsTheMachine) {
  const GroupLimits small = limits_for({0.25, 1}, {2, 12 * kGigabyte}),
                    huge = limits_for({1, 1024}, {2, 12 * kGigabyte});
  EXPECT_EQ(small.cores, 1);
  EXPECT_EQ(small.guaranteed_bytes, kGigabyte);
  EXPECT_EQ(small.limit_bytes, 4 * kGigabyte);
  EXPECT_EQ(huge.cores, std::nullopt);
  EXPECT_EQ(huge.limit_bytes, 12 * kGigabyte);
  EXPECT_EQ(huge.tasks, 10'000u);
}

TEST(Sizing, AMemoryLimitFallsOnlyAsMemoryIsFreedAndNeverRisesByItself) {
  const auto next = [](uint64_t wanted, uint64_t held, uint64_t limit) {
    return next_memory_limit(wanted, {.used_bytes = held, .limit_bytes = limit});
  };
  EXPECT_EQ(next(10, 70, 80), 80u);
  EXPECT_EQ(next(10, 20, 80), 40u);
  EXPECT_EQ(next(10, 2, 40), 10u);
  EXPECT_EQ(next(10, 10, 10), 10u);
  EXPECT_EQ(next(80, 10, 10), 80u);
}

TEST(Sizing, TheCurrentSizeIsTheLargerOfCoresAndMemory) {
  GroupUsage usage{.guaranteed_bytes = kGigabyte, .limit_bytes = 8 * kGigabyte};
  EXPECT_EQ(current_units(0, usage, 2), 0.25);
  EXPECT_EQ(current_units(0.6, usage, 2), 0.75);
  EXPECT_EQ(current_units(2.1, usage, 2), 2);
  usage.used_bytes = 4 * kGigabyte + 1;
  EXPECT_EQ(current_units(0.6, usage, 2), 1.25);
  EXPECT_EQ(current_units(0, usage, 0.25), 1.25) << "memory that is held above a lowered maximum is charged";
}

TEST(Sizing, TheOldestFrozenEndpointsStopWhenTheirMemoryIsNeeded) {
  const Capacity capacity{4, uint64_t{40} << 30};
  EXPECT_EQ(frozen_budget_bytes(capacity, 1), uint64_t{4} << 30);
  EXPECT_EQ(frozen_budget_bytes(capacity, 9.75), uint64_t{1} << 30);
  EXPECT_EQ(frozen_budget_bytes(capacity, 11), 0u);
  const uint64_t newest_first[] = {500, 40, 60, 40};
  EXPECT_EQ(frozen_over_budget(newest_first, 100), (std::vector<size_t>{0, 3}));
}

}  // namespace
}  // namespace helium::limits
