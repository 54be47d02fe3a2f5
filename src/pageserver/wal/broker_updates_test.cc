#include "pageserver/wal/broker_updates.h"

#include <gtest/gtest.h>

#include <set>

namespace helium::pageserver {
namespace {

TEST(BrokerUpdates, DeletedTimelinesAreForgottenAtAConstantCost) {
  BrokerUpdates updates(100);
  std::set<TenantTimelineId> existing;
  size_t reviewed = 0;
  for (int i = 0; i < 1000; ++i) {
    const TenantTimelineId id{random_id<TenantId>(), random_id<TimelineId>()};
    if (i % 20 == 0) existing.insert(id);
    ASSERT_TRUE(updates.save(id, 1, {.commit_lsn = Lsn(8)}));
    for (const TenantTimelineId& each : updates.take_timelines_to_review()) {
      ++reviewed;
      if (!existing.contains(each)) updates.forget(each);
    }
  }
  EXPECT_LE(reviewed, 4000u);
  for (const TenantTimelineId& id : existing) EXPECT_EQ(updates.of(id).at(1).commit_lsn, Lsn(8));
}

}  // namespace
}  // namespace helium::pageserver
