#include "compute/agent/wal/lsn_history.h"

#include <gtest/gtest.h>

namespace helium::agent {
namespace {

LsnHistory::Clock::time_point trail_second(uint64_t n) {
  return LsnHistory::Clock::time_point(std::chrono::seconds(n));
}

TEST(LsnHistory, LagIsTheAgeOfTheOldestPositionThatIsNotReached) {
  LsnHistory trail;
  trail.record(trail_second(1), Lsn(100));
  trail.record(trail_second(2), Lsn(100));
  trail.record(trail_second(50), Lsn(200));
  EXPECT_EQ(trail.time_since_exceeded(Lsn(99), trail_second(51)), std::chrono::seconds(50));
  EXPECT_EQ(trail.time_since_exceeded(Lsn(100), trail_second(51)),
            std::chrono::seconds(1));  // Idle time does not count.
  EXPECT_EQ(trail.time_since_exceeded(Lsn(200), trail_second(99)), std::chrono::seconds(0));
}

TEST(LsnHistory, ALongPauseIsNeverShownShorterThanItIs) {
  LsnHistory trail;
  constexpr uint64_t kEnd = 5 * LsnHistory::kSamplesMax;
  for (uint64_t n = 1; n <= kEnd; ++n) trail.record(trail_second(n), Lsn(n));
  EXPECT_EQ(trail.time_since_exceeded(Lsn(), trail_second(kEnd)), std::chrono::seconds(kEnd - 1));
  for (uint64_t n = 1; n < kEnd; ++n)
    ASSERT_GE(trail.time_since_exceeded(Lsn(n), trail_second(kEnd)), std::chrono::seconds(kEnd - n - 1));
}

TEST(LsnHistory, ReturnsThePositionAtAnEarlierTime) {
  LsnHistory trail;
  trail.record(trail_second(10), Lsn(100));
  trail.record(trail_second(20), Lsn(200));
  EXPECT_EQ(trail.lsn_at(trail_second(5)), Lsn(100));
  EXPECT_EQ(trail.lsn_at(trail_second(19)), Lsn(100));
  EXPECT_EQ(trail.lsn_at(trail_second(20)), Lsn(200));
}

}  // namespace
}  // namespace helium::agent
