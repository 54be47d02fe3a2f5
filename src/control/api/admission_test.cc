#include "control/api/admission.h"

#include <gtest/gtest.h>

namespace helium::api {
namespace {

TEST(LargeBodyBudget, LimitsEachOwnerAndTheTotalUntilTheRequestsEnd) {
  LargeBodyBudget budget;
  std::vector<std::shared_ptr<void>> held;
  for (uint64_t owner = 0; owner + 1 < kLargeBodiesBytesMax / kLargeBodyBytesMax; ++owner) {
    for (int half = 0; half < 2; ++half)
      held.push_back(budget.reserve(std::to_string(owner), kLargeBodyBytesMax / 2).value());
    EXPECT_FALSE(budget.reserve(std::to_string(owner), 1));
  }
  EXPECT_FALSE(budget.reserve("another", kSmallShareBytesMax + 1));
  {
    std::vector<std::shared_ptr<void>> small;
    for (uint64_t owner = 0; owner < kLargeBodyBytesMax / kSmallShareBytesMax; ++owner)
      small.push_back(budget.reserve("small " + std::to_string(owner), kSmallShareBytesMax).value());
    EXPECT_FALSE(budget.reserve("another", 1));
  }
  held.pop_back();
  EXPECT_FALSE(budget.reserve("0", 1));
  EXPECT_TRUE(budget.reserve("another", kLargeBodyBytesMax / 2));
  held.clear();
  EXPECT_TRUE(budget.reserve("0", kLargeBodyBytesMax));
}

}  // namespace
}  // namespace helium::api
