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

TEST(HeatMapPolls, AllUnchangedHeatMapsTogetherAreReadAtMostOnceASecond) {
  for (const auto& [secondaries, longest] : {std::pair(3u, 240), std::pair(10'000u, 10'000)}) {
    std::chrono::seconds interval = next_heat_map_poll({}, secondaries);
    EXPECT_EQ(interval.count(), 60);
    for (int reads = 0; reads < 10; ++reads) interval = next_heat_map_poll(interval, secondaries);
    EXPECT_EQ(interval.count(), longest);
  }
}

}  // namespace
}  // namespace helium::pageserver
