#include "common/base/threads/backoff.h"

#include <gtest/gtest.h>

#include <chrono>

namespace helium {
namespace {

TEST(Backoff, DoublesFromTheFirstDelayUpToTheMaximum) {
  using std::chrono::milliseconds;
  constexpr Backoff kBackoff{milliseconds(50), milliseconds(500)};
  milliseconds delay{0};
  uint64_t index = 0;
  for (const int expected : {50, 100, 200, 400, 500, 500}) {
    delay = kBackoff.next(delay);
    EXPECT_EQ(delay.count(), expected);
    EXPECT_EQ(kBackoff.at(index++).count(), expected);
  }
}

TEST(Backoff, ALargeIndexDoesNotOverflow) { EXPECT_EQ(Backoff(2, 300).at(UINT64_MAX), 300); }

TEST(Backoff, GrowsByTheGivenPercentage) { EXPECT_EQ(Backoff(100, 1000, 150).at(2), 225); }

}  // namespace
}  // namespace helium
