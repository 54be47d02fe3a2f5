// Goal: a tenant with many timelines or much data does not take the threads, cache or memory of a small one.
// Method: fill each resource for one tenant, and count what the other gets.

#include <gtest/gtest.h>
#include "pageserver/layer/files/block_cache.h"
#include "pageserver/tenant/maintenance.h"
#include "pageserver/testing/fake_safekeeper.h"

namespace helium::pageserver {
namespace {

TEST(TenantShares, HangingTimelinesLeaveABackgroundThread) {
  layer::TaskPool pool("test", 2);
  std::atomic<int> hanging{0}, others{0};
  Mutex gate;
  std::list<layer::BackgroundTask> tasks;
  MutexLock closed(gate);
  const auto hang = [&] {
    ++hanging;
    const MutexLock passed(gate);
    return layer::NextStep::kWhenWoken;
  };
  for (int i = 0; i < 100; ++i) tasks.emplace_back(&pool, TenantAccount::of({{1}}), TimelineId(), hang).wake();
  const auto work = [&] { return ++others < 50 ? layer::NextStep::kImmediately : layer::NextStep::kWhenWoken; };
  tasks.emplace_back(&pool, TenantAccount::of({{2}}), TimelineId(), work).wake();
  EXPECT_TRUE(eventually([&] { return others == 50 && hanging == 2; }));
  tasks.erase(std::next(tasks.begin(), 50));
  closed.unlock();
  EXPECT_TRUE(eventually([&] { return hanging == 99; }));
}

TEST(TenantShares, ASmallTenantKeepsItsCachedBlocksUntilItSleeps) {
  layer::BlockCache cache(4 << 20);
  const auto small = TenantAccount::of({{1}}), large = TenantAccount::of({{2}});
  const auto fill = [&](TenantAccount& account, uint64_t file, uint64_t blocks) {
    const AccountScope scope(account);
    for (uint64_t i = 0; i < blocks; ++i)
      if (!cache.find(file, i)) cache.insert(file, i, std::make_shared<Bytes>(2000));
  };
  fill(*small, 1, 100);
  fill(*large, 2, 10'000);
  fill(*small, 1, 100);
  EXPECT_EQ(cache.stats().hits, 100u);
  for (uint64_t round = 0; round < 12; ++round) {
    cache.clear_if_idle();
    fill(*large, 3 + round, 2000);
  }
  fill(*small, 1, 100);
  EXPECT_EQ(cache.stats().hits, 100u);
}

TEST(TenantShares, OnlyATenantAboveItsShareFlushes) {
  std::vector<LayerMemory> timelines(20, {{{1}}, 10});
  timelines.push_back({{{2}}, 40});
  EXPECT_TRUE(timelines_to_flush(timelines, 240).empty());
  const std::vector<size_t> chosen = timelines_to_flush(timelines, 100);
  EXPECT_EQ(chosen.size(), 14u);
  EXPECT_EQ(std::ranges::count(chosen, 20u), 0);
}

}  // namespace
}  // namespace helium::pageserver
