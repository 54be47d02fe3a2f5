// Goal: each order to attach a tenant outranks all earlier ones, except those of a restored cluster.

#include "control/clients/assignment.h"

#include <gtest/gtest.h>

namespace helium::clients {
namespace {

constexpr uint64_t kRestored = uint64_t{1} << 32;

TEST(NextAssignment, RepeatsOnlyTheLatestOrderOfTheOwner) {
  EXPECT_EQ(next_assignment(5, {5, true}).value(), 5u);
  EXPECT_EQ(next_assignment(5, {5, false}).value(), 6u);
  EXPECT_EQ(next_assignment(6, {5, true}).value(), 7u) << "order 6 may still arrive at another pageserver";
}

TEST(NextAssignment, ExceedsTheClaimIfTheStateIsOld) { EXPECT_EQ(next_assignment(2, {9, false}).value(), 10u); }

TEST(NextAssignment, NeverTakesATenantFromARestoredCluster) {
  EXPECT_EQ(next_assignment(9, {kRestored + 1, false}).error().code, ErrorCode::kFenced);
  EXPECT_EQ(next_assignment(kRestored, {9, false}).value(), kRestored + 1);
}

}  // namespace
}  // namespace helium::clients
