#include "diff/merge/sequences.h"

#include <gtest/gtest.h>

#include <cstdint>

namespace helium::diff::merge {
namespace {

TEST(Sequences, AheadMeansThatTheNextValueIsFurther) {
  EXPECT_TRUE(is_ahead_of(1, true, {.last_value = 1, .is_called = false}));
  EXPECT_FALSE(is_ahead_of(2, false, {.last_value = 1, .is_called = true}));
  EXPECT_TRUE(is_ahead_of(INT64_MAX, true, {.last_value = INT64_MAX, .is_called = false}));
  EXPECT_TRUE(is_ahead_of(-5, true, {.last_value = -1, .is_called = true, .increment = -1}));
}

TEST(Sequences, AReservationStartsAfterBothSequencesAndLeavesTheParentOutside) {
  const ReservedRange range =
      plan_reservation({.last_value = 10, .is_called = true, .increment = 5}, {.last_value = 20, .increment = 5}, 3)
          .value();
  EXPECT_EQ(range.first, 20);
  EXPECT_EQ(range.last, 30);
  EXPECT_EQ(range.parent_next, 35);
}

TEST(Sequences, AReservationMustLeaveTheParentAValue) {
  EXPECT_TRUE(plan_reservation({.max = 4}, {.max = 4}, 3));
  EXPECT_FALSE(plan_reservation({.max = 3}, {.max = 3}, 3));
  EXPECT_FALSE(plan_reservation({.increment = 1000}, {.increment = 1000}, INT64_MAX));
}

}  // namespace
}  // namespace helium::diff::merge
