#include "common/base/failpoint.h"

#include <gtest/gtest.h>

#include <csignal>

namespace helium {
namespace {

class FailpointDeathTest : public ::testing::Test {
 protected:
  ~FailpointDeathTest() override { set_failpoints(""); }
};

TEST_F(FailpointDeathTest, KillsAtTheSelectedCall) {
  set_failpoints("check_state,cli_dies_at_step=3");
  hit_cli_failpoint();
  hit_cli_failpoint();
  hit_failpoint(Failpoint::kMergeDiesAtStep);
  EXPECT_EQ(failpoint_number(Failpoint::kCliDiesAtStep), 3u);
  EXPECT_EXIT(hit_cli_failpoint(), ::testing::KilledBySignal(SIGKILL), "");
}

TEST_F(FailpointDeathTest, KillsAtTheSelectedName) {
  set_failpoints("control_dies_at=after swap");
  hit_failpoint(Failpoint::kControlDiesAt);
  hit_failpoint(Failpoint::kControlDiesAt, "before swap");
  EXPECT_EXIT(hit_failpoint(Failpoint::kControlDiesAt, "after swap"), ::testing::KilledBySignal(SIGKILL), "");
}

TEST_F(FailpointDeathTest, DoesNothingUnlessSet) {
  set_failpoints("check_state");
  hit_cli_failpoint();
  hit_failpoint(Failpoint::kControlDiesAt, "after swap");
  hit_failpoint(Failpoint::kControlDiesAt, "");
  EXPECT_FALSE(failpoint_is_set(Failpoint::kCliDiesAtStep));
  EXPECT_TRUE(failpoint_is_set(Failpoint::kCheckState));
}

TEST_F(FailpointDeathTest, AnInvalidListAborts) {
  EXPECT_DEATH(set_failpoints("check_state,unknown"), "'unknown' is not a failpoint");
  EXPECT_DEATH(set_failpoints("check_state=0"), "takes no value");
  EXPECT_DEATH(set_failpoints("control_dies_at"), "needs a value");
  EXPECT_DEATH(set_failpoints("arena_mb=4MB"), "needs a number");
  EXPECT_DEATH(set_failpoints("arena_mb=4,arena_mb=5"), "is set twice");
}

TEST_F(FailpointDeathTest, AChildInheritsOnlyThoseOfItsScope) {
  using Environment = std::vector<std::string>;
  set_failpoints("cli_dies_at_step=1,check_state,arena_mb=4");
  Environment environment{"HELIUM_FAILPOINTS=cli_dies_at_step=1", "A=b"};
  pass_failpoints(FailpointScope::kDaemons, environment);
  EXPECT_EQ(environment, (Environment{"A=b", "HELIUM_FAILPOINTS=check_state,arena_mb=4"}));
  pass_failpoints(FailpointScope::kSandboxes, environment);
  EXPECT_EQ(environment, (Environment{"A=b", "HELIUM_FAILPOINTS=arena_mb=4"}));
}

}  // namespace
}  // namespace helium
