#include "broker/hub.h"

#include <gtest/gtest.h>

#include <vector>

namespace helium::broker {
namespace {

TenantTimelineId timeline(uint8_t number) {
  TenantTimelineId id;
  id.tenant.bytes[0] = 1;
  id.timeline.bytes[0] = number;
  return id;
}
TimelineProgress hub_progress(uint8_t timeline_number, uint64_t safekeeper, uint64_t flush) {
  TimelineProgress value;
  value.id = timeline(timeline_number);
  value.safekeeper_id = safekeeper;
  value.flush_lsn = Lsn(flush);
  return value;
}
std::vector<uint64_t> drain_updates(Hub& hub, Hub::SubscriberId id) {
  std::vector<uint64_t> flushed;
  while (const auto value = hub.next_update(id)) flushed.push_back(value->flush_lsn.bytes());
  return flushed;
}

class CountingWaker : public Wakeable {
 public:
  void wake() override { ++wakes; }
  int wakes = 0;
};

// timeline(0) stands for the whole tenant.
Result<Hub::SubscriberId> subscribe_to(Hub& hub, const TenantTimelineId& filter, std::weak_ptr<Wakeable> waker) {
  HELIUM_ASSIGN(const Hub::SubscriberId id, hub.subscribe(std::move(waker)));
  HELIUM_TRY(hub.add_filter(id, filter));
  return id;
}

using Flushed = std::vector<uint64_t>;

// A subscriber that arrives after values were published must still receive the latest ones.
TEST(Hub, LateSubscriberGetsTheLastValueOfEverySafekeeper) {
  Hub hub({});
  hub.publish(hub_progress(1, 1, 100));
  hub.publish(hub_progress(1, 1, 200));
  hub.publish(hub_progress(1, 2, 150));
  hub.publish(hub_progress(2, 1, 900));
  const auto waker = std::make_shared<CountingWaker>();
  const auto one = subscribe_to(hub, timeline(1), waker);
  const auto all = subscribe_to(hub, timeline(0), waker);
  ASSERT_TRUE(one && all);
  EXPECT_EQ(drain_updates(hub, *one), (Flushed{200, 150}));
  EXPECT_EQ(drain_updates(hub, *all), (Flushed{200, 150, 900}));
  EXPECT_EQ(waker->wakes, 0);
}

TEST(Hub, SlowSubscriberGetsTheNewestValueOnceAndIsWokenOnce) {
  Hub hub({});
  const auto waker = std::make_shared<CountingWaker>();
  const auto id = subscribe_to(hub, timeline(0), waker);
  for (uint64_t flush = 1; flush <= 1000; ++flush) hub.publish(hub_progress(1, 1, flush));
  EXPECT_EQ(waker->wakes, 1);
  EXPECT_EQ(drain_updates(hub, *id), (Flushed{1000}));
  hub.publish(hub_progress(1, 1, 1001));
  EXPECT_EQ(waker->wakes, 2);
  EXPECT_EQ(drain_updates(hub, *id), (Flushed{1001}));
}

TEST(Hub, SubscriberOfOneTimelineIsNotWokenForAnother) {
  Hub hub({});
  const auto waker = std::make_shared<CountingWaker>();
  const auto id = subscribe_to(hub, timeline(1), waker);
  hub.publish(hub_progress(2, 1, 5));
  EXPECT_EQ(waker->wakes, 0);
  EXPECT_FALSE(hub.next_update(*id));
}

// Memory must stay bounded. With more timelines than entries_max, the least recently updated entry is evicted.
TEST(Hub, EvictsTheLeastRecentlyUpdatedEntryWhenFull) {
  Hub hub({.entries_max = 3, .subscribers_max = 2});
  const auto waker = std::make_shared<CountingWaker>();
  const auto early = subscribe_to(hub, timeline(0), waker);
  for (uint8_t number = 1; number <= 3; ++number) hub.publish(hub_progress(number, 1, number));
  hub.publish(hub_progress(1, 1, 11));  // Timeline 2 is now the oldest.
  hub.publish(hub_progress(4, 1, 4));
  EXPECT_EQ(hub.counts().entries, 3u);
  const auto late = subscribe_to(hub, timeline(0), waker);
  EXPECT_EQ(drain_updates(hub, *late), (Flushed{11, 3, 4}));
  EXPECT_EQ(drain_updates(hub, *early), (Flushed{11, 3, 4}));
}

TEST(Hub, RejectsSubscribersOnlyWhileAtItsLimit) {
  Hub hub({.entries_max = 10, .subscribers_max = 1});
  const auto waker = std::make_shared<CountingWaker>();
  const auto first = subscribe_to(hub, timeline(0), waker);
  ASSERT_TRUE(first);
  const auto second = subscribe_to(hub, timeline(0), waker);
  ASSERT_FALSE(second);
  EXPECT_EQ(second.error().code, ErrorCode::kUnavailable);
  hub.unsubscribe(*first);
  EXPECT_TRUE(subscribe_to(hub, timeline(0), waker));
}

TEST(Hub, SendsNothingOfOtherTenantsOrAfterTheRemovalOfAFilter) {
  Hub hub({});
  TimelineProgress foreign = hub_progress(1, 1, 5);
  foreign.id.tenant.bytes[0] = 2;
  hub.publish(foreign);
  const auto id = subscribe_to(hub, timeline(0), {});
  hub.publish(foreign);
  hub.publish(hub_progress(1, 1, 6));
  EXPECT_EQ(drain_updates(hub, *id), (Flushed{6}));
  hub.remove_filter(*id, timeline(0));
  hub.publish(hub_progress(1, 1, 7));
  EXPECT_FALSE(hub.next_update(*id));
}

TEST(Hub, ToleratesADestroyedWaker) {
  Hub hub({});
  auto waker = std::make_shared<CountingWaker>();
  const auto id = subscribe_to(hub, timeline(0), waker);
  waker.reset();
  hub.publish(hub_progress(1, 1, 1));
  hub.unsubscribe(*id);
  EXPECT_FALSE(hub.next_update(*id));
}

}  // namespace
}  // namespace helium::broker
