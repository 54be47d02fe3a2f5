// Goal: the secondaries share their disk space fairly. tests/integration/cluster/test_secondaries.py tests the rest.

#include "pageserver/tenant/secondaries.h"

#include <gtest/gtest.h>

namespace helium::pageserver {
namespace {

TEST(Secondaries, SpaceThatOneDoesNotWantGoesToTheOthers) {
  EXPECT_EQ(secondary_share({500, 10, 500}, 100), 45u);
  EXPECT_EQ(secondary_share({10, 20}, 100), 90u);
  EXPECT_EQ(secondary_share({500}, 0), 0u);
}

}  // namespace
}  // namespace helium::pageserver
