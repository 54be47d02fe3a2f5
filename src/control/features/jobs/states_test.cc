// Goal: the fork of two states is the last state that both contain. Method: a small tree of timelines.
#include "control/features/jobs/states.h"

#include <gtest/gtest.h>

namespace helium::jobs {
namespace {

class States : public testing::Test {
 protected:
  TimelineId add(std::optional<TimelineId> ancestor, uint64_t start) {
    tenant_.timelines.push_back({.id = random_id<TimelineId>(), .ancestor_id = ancestor, .start_lsn = Lsn(start)});
    return tenant_.timelines.back().id;
  }
  State at(TimelineId timeline, uint64_t lsn) const { return {tenant_.id, timeline, Lsn(lsn)}; }
  void expect_fork(const State& a, const State& b, const std::optional<State>& fork) const {
    EXPECT_TRUE(find_fork(tenant_, a, b) == fork);
    EXPECT_TRUE(find_fork(tenant_, b, a) == fork);
  }

  state::TenantConfig tenant_{.id = random_id<TenantId>()};
  const TimelineId root_ = add(std::nullopt, 10), child_ = add(root_, 100), sibling_ = add(root_, 200),
                   grandchild_ = add(child_, 150);
};

TEST_F(States, AForkIsNamedOnTheTimelineThatStartsThere) {
  expect_fork(at(root_, 500), at(child_, 300), at(child_, 100));
  expect_fork(at(sibling_, 500), at(grandchild_, 300), at(child_, 100));
  expect_fork(at(child_, 500), at(grandchild_, 300), at(grandchild_, 150));
}

TEST_F(States, AStateThatTheOtherContainsIsTheFork) {
  expect_fork(at(root_, 50), at(root_, 500), at(root_, 50));
  expect_fork(at(root_, 50), at(grandchild_, 300), at(root_, 50));
}

TEST_F(States, ABranchPointBeforeTheStartOfItsAncestorLimitsTheFork) {
  const TimelineId early = add(child_, 90);
  expect_fork(at(root_, 500), at(early, 300), at(early, 90));
}

TEST_F(States, DifferentRootsHaveNoFork) { expect_fork(at(child_, 300), at(add(std::nullopt, 10), 300), std::nullopt); }

TEST_F(States, AnEarlierStateIsOnTheAncestorThatHasIt) {
  EXPECT_TRUE(state_in_history(tenant_, at(grandchild_, 300), Lsn(150)) == at(grandchild_, 150));
  EXPECT_TRUE(state_in_history(tenant_, at(grandchild_, 300), Lsn(149)) == at(child_, 149));
  EXPECT_TRUE(state_in_history(tenant_, at(grandchild_, 300), Lsn(5)) == at(root_, 5));
}

}  // namespace
}  // namespace helium::jobs
