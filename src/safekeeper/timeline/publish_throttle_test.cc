#include "safekeeper/timeline/publish_throttle.h"

#include <gtest/gtest.h>

namespace helium::safekeeper {
namespace {

TEST(PublishThrottle, BusyTimelineIsThrottledUntilQuietAndDelaysNoOther) {
  const TenantTimelineId busy{random_id<TenantId>(), random_id<TimelineId>()},
      other{busy.tenant, random_id<TimelineId>()};
  PublishThrottle throttle;
  for (uint64_t i = 0; i < 20; ++i)
    EXPECT_EQ(throttle.next_round({busy}).contains(busy), i < PublishThrottle::kUnthrottledRounds);
  EXPECT_TRUE(throttle.next_round({busy, other}) == std::set{other});
  EXPECT_FALSE(throttle.is_idle());
  EXPECT_TRUE(throttle.next_round({}) == std::set{busy});
  EXPECT_TRUE(throttle.is_idle());
  EXPECT_TRUE(throttle.next_round({busy}) == std::set{busy});
}

}  // namespace
}  // namespace helium::safekeeper
