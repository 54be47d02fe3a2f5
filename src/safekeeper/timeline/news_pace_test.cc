#include "safekeeper/timeline/news_pace.h"

#include <gtest/gtest.h>

namespace helium::safekeeper {
namespace {

TEST(NewsPace, ABusyTimelineIsToldAtFirstAndWhenItIsQuietAndHoldsUpNoOther) {
  const TenantTimelineId busy{random_id<TenantId>(), random_id<TimelineId>()}, other{busy.tenant, random_id<TimelineId>()};
  NewsPace pace;
  for (uint64_t i = 0; i < 20; ++i) EXPECT_EQ(pace.round({busy}).contains(busy), i < NewsPace::kRoundsTold);
  EXPECT_TRUE(pace.round({busy, other}) == std::set{other});
  EXPECT_FALSE(pace.is_idle());
  EXPECT_TRUE(pace.round({}) == std::set{busy});
  EXPECT_TRUE(pace.is_idle());
  EXPECT_TRUE(pace.round({busy}) == std::set{busy});
}

}  // namespace
}  // namespace helium::safekeeper
