#include "common/base/failpoint.h"

#include <gtest/gtest.h>

namespace helium {
namespace {

constexpr const char* kTestVariable = "HELIUM_FAILPOINT_TEST";

TEST(FailpointDeathTest, KillsAtTheSelectedCall) {
  ::setenv(kTestVariable, "3", 1);
  Failpoint failpoint(kTestVariable);
  failpoint.hit();
  failpoint.hit();
  EXPECT_TRUE(failpoint.is_counting());
  EXPECT_EXIT(failpoint.hit(), testing::KilledBySignal(SIGKILL), "");
}

TEST(FailpointDeathTest, KillsAtTheSelectedName) {
  ::setenv(kTestVariable, "after swap", 1);
  Failpoint failpoint(kTestVariable);
  failpoint.hit();
  failpoint.hit("before swap");
  EXPECT_EXIT(failpoint.hit("after swap"), testing::KilledBySignal(SIGKILL), "");
}

TEST(Failpoint, DoesNothingWithoutItsVariable) {
  ::unsetenv(kTestVariable);
  Failpoint failpoint(kTestVariable);
  failpoint.hit();
  failpoint.hit("after swap");
  EXPECT_FALSE(failpoint.is_counting());
}

}  // namespace
}  // namespace helium
