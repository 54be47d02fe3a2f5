// Goal: the simulation finds every deliberately planted bug, which gives confidence that it would find real ones.
// Method: each bug is enabled in the production code (common/base/testing/planted_bugs.h), and schedules that target it
// run until one violates an invariant.

#include <gtest/gtest.h>

#include "common/base/testing/check_handler.h"
#include "common/base/log.h"
#include "safekeeper/sim/planted_bug_list.h"
#include "common/base/testing/sanitized.h"

namespace helium::sim {
namespace {

constexpr uint64_t kMaxSchedules = 6000;

class PlantedBugs : public testing::TestWithParam<PlantedBug> {
 protected:
  bool finds(uint64_t seed) {
    const Outcome outcome = run(seed, GetParam().bug);
    if (!outcome.violation || outcome.stalled) return false;  // A stall does not prove a safety violation.
    std::printf("planted bug %s: found by schedule %d: %s\n", GetParam().name, static_cast<int>(seed),
                outcome.violation->c_str());
    RecordProperty("schedules", static_cast<int>(seed));
    return true;
  }
};

TEST_P(PlantedBugs, AreFound) {
  if (kSanitized) GTEST_SKIP() << "a sanitizer adds nothing to this test";
  throw_on_failed_check();
  log::set_level(static_cast<log::Level>(static_cast<int>(log::Level::kError) + 1));
  // Try the seed that found the bug last time. Schedules change with the code, so search all of them if that fails.
  if (finds(GetParam().seed)) return;
  const uint64_t before = GetParam().seed / kSeedsWithTokens * kSeedsWithTokens;
  for (uint64_t seed = before + 1; seed <= before + kMaxSchedules; ++seed) {
    if (profile_of(seed) == GetParam().profile && finds(seed)) return;
  }
  ADD_FAILURE() << kMaxSchedules << " schedules did not find the planted bug";
}

INSTANTIATE_TEST_SUITE_P(Each, PlantedBugs, testing::ValuesIn(kPlantedBugs),
                         [](const auto& info) { return std::string(info.param.name); });

}  // namespace
}  // namespace helium::sim
