// Goal: after a pageserver crash, each branch has exactly the data that its WAL describes, however far each timeline
// had progressed.
// Method: random schedules from branch_model.h. The model must also detect injected bugs.
// HELIUM_BRANCH_SEED=N runs only the schedule with that seed. HELIUM_BRANCH_COUNT=N sets the number of schedules.

#include "common/base/testing/sanitized.h"
#include "pageserver/testing/branch_model.h"

namespace helium::pageserver {
namespace {

constexpr uint64_t kBranchSchedules = kSanitized ? 10 : 60;

constexpr int kSteps = 400;
// The first seed for which the injected bug kChildBeforeParent causes permanent damage. With that bug, a branch ingests
// WAL before its ancestor has reached the branch point.
constexpr uint64_t kSeedOfAChildAheadOfItsParent = 23;

struct BranchRun {
  std::string mismatch;
  uint64_t waits = 0;
};

BranchRun run_branch_schedule(uint64_t seed, BranchModel::InjectedBug bug = BranchModel::InjectedBug::kNone) {
  BranchModel model(seed, bug);
  for (int i = 0; i < kSteps; ++i)
    if (auto mismatch = model.step(); !mismatch.empty())
      return {"step " + std::to_string(i) + ": " + mismatch, model.waits()};
  auto mismatch = model.ingest_all_and_check();
  if (mismatch.empty()) mismatch = model.verify_sizes();
  return {mismatch.empty() ? mismatch : "at the end: " + mismatch, model.waits()};
}

uint64_t number_from_environment(const char* name, uint64_t otherwise) {
  const char* text = getenv(name);
  return text != nullptr ? std::strtoull(text, nullptr, 10) : otherwise;
}

TEST(BranchModel, BranchesMatchTheirWalAcrossCrashes) {
  const uint64_t first = number_from_environment("HELIUM_BRANCH_SEED", 1);
  const uint64_t count = number_from_environment("HELIUM_BRANCH_COUNT", first > 1 ? 1 : kBranchSchedules);
  uint64_t waits = 0;
  for (uint64_t seed = first; seed < first + count; ++seed) {
    const BranchRun run = run_branch_schedule(seed);
    ASSERT_EQ(run.mismatch, "") << "HELIUM_BRANCH_SEED=" << seed;
    waits += run.waits;
  }
  EXPECT_TRUE(waits > 0 || count < 10) << "no branch ever had to wait for its ancestor";
}

TEST(BranchModel, AChildAheadOfItsParentIsFound) {
  EXPECT_NE(run_branch_schedule(kSeedOfAChildAheadOfItsParent, BranchModel::InjectedBug::kChildBeforeParent).mismatch,
            "");
  EXPECT_EQ(run_branch_schedule(kSeedOfAChildAheadOfItsParent).mismatch, "");
}

TEST(BranchModel, BugsInTheVersionCacheAreFound) {
  for (const layer::CacheBug bug : layer::kCacheBugs) {
    std::string mismatch;
    for (uint64_t seed = 1; seed <= 10 && mismatch.empty(); ++seed) {
      BranchModel model(seed, BranchModel::InjectedBug::kNone, bug);
      for (int i = 0; i < kSteps && mismatch.empty(); ++i) mismatch = model.step();
      if (mismatch.empty()) mismatch = model.ingest_all_and_check();
    }
    EXPECT_NE(mismatch, "") << static_cast<int>(bug);
  }
}

// Prints the seeds that detect the injected bug. Run it manually.
TEST(BranchModel, DISABLED_SchedulesThatFindAChildAheadOfItsParent) {
  for (uint64_t seed = 1; seed <= number_from_environment("HELIUM_BRANCH_COUNT", 100); ++seed)
    if (const auto run = run_branch_schedule(seed, BranchModel::InjectedBug::kChildBeforeParent); !run.mismatch.empty())
      std::printf("%llu: %s\n", static_cast<unsigned long long>(seed), run.mismatch.c_str());
}

// A branch that ingests WAL before its ancestor has reached the branch point gets damaged. The size checks of `helium
// verify` find that damage, and a rebuild from WAL repairs it.
TEST(BranchModel, DamageFromAChildAheadOfItsParentIsFoundByVerifyAndFixedByARebuild) {
  BranchModel model(kSeedOfAChildAheadOfItsParent, BranchModel::InjectedBug::kChildBeforeParent);
  for (int i = 0; i < kSteps; ++i) (void)model.step();
  ASSERT_NE(model.ingest_all_and_check(), "") << "the test needs a seed for which the injected bug causes damage";
  EXPECT_NE(model.verify_sizes(), "");
  ASSERT_EQ(model.rebuild(), "");
  EXPECT_EQ(model.ingest_all_and_check(), "");
  EXPECT_EQ(model.verify_sizes(), "");
}

TEST(BranchModel, JobsAndCutoffsChangeNothingThatIsRetained) {
  for (uint64_t seed = 1; seed <= (kSanitized ? 4 : 40); ++seed) {
    BranchModel model(seed);
    for (int step = 1; step <= 200; ++step)
      ASSERT_EQ(step % 10 == 0 ? model.compact() : model.step(), "") << "seed " << seed << ", step " << step;
    ASSERT_EQ(model.ingest_all_and_check(), "") << "seed " << seed;
  }
}

}  // namespace
}  // namespace helium::pageserver
