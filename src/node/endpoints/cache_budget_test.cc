#include "node/endpoints/cache_budget.h"

#include <gtest/gtest.h>

namespace helium::node {
namespace {

TEST(CacheBudget, RemovesTheOldestCachesAndThoseWithUnloggedTablesLast) {
  using Names = std::vector<std::string>;
  const SavedCaches caches{{"new", {10, false, 3}}, {"old", {10, false, 2}}, {"unlogged", {10, true, 1}}};
  EXPECT_EQ(choose_caches_to_remove(caches, 30, true), Names());
  EXPECT_EQ(choose_caches_to_remove(caches, 29, true), Names{"old"});
  EXPECT_EQ(choose_caches_to_remove(caches, 0, true), (Names{"old", "new", "unlogged"}));
  EXPECT_EQ(choose_caches_to_remove(caches, 0, false), (Names{"old", "new"}));
}

TEST(CacheBudget, RunningEndpointsShareWhatTheOthersLeave) {
  const auto gigabytes = [](CacheUsage usage) {
    for (uint64_t& each : usage.running) each <<= 30;
    const CacheShares shares =
        divide_cache_budget(uint64_t{100} << 30, {usage.running, usage.saved << 30, usage.fixed << 30});
    return std::pair<int, int>(shares.each_running_bytes >> 30, shares.all_saved_bytes >> 30);
  };
  EXPECT_EQ(gigabytes({{}, 200}).second, 100);
  EXPECT_EQ(gigabytes({{1, 2, 3}}), std::pair(97, 94));
  EXPECT_EQ(gigabytes({{90, 10, 50}}), std::pair(45, 0));
  EXPECT_EQ(gigabytes({{40}, 100}), std::pair(75, 60));
  EXPECT_EQ(gigabytes({{500}, 100, 5}), std::pair(70, 25)) << "an agent that ignores its limit must displace no more";
  EXPECT_EQ(gigabytes({{500}, 0, 500}), std::pair(50, 0));
  EXPECT_EQ(divide_cache_budget(0, {{1, 1}}).each_running_bytes, kCacheShareBytesMin);
}

TEST(CacheBudget, FrozenEndpointsThatDoNotFitAreStopped) {
  using Indexes = std::vector<size_t>;
  const CacheShares alone = divide_cache_budget(100, {.running = {}, .saved = 50, .frozen = {200, 40, 40, 40}});
  EXPECT_EQ(alone.frozen_to_stop, (Indexes{0, 3}));
  EXPECT_EQ(alone.all_saved_bytes, 20u);
  const CacheShares beside_running = divide_cache_budget(100, {.running = {500}, .frozen = {20, 20}});
  EXPECT_EQ(beside_running.frozen_to_stop, Indexes{1});
  EXPECT_EQ(beside_running.all_saved_bytes, 5u);
}

}  // namespace
}  // namespace helium::node
