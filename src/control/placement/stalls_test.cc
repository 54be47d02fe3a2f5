// Goal: only a wait that healthy storage does not explain moves anything.

#include "control/placement/stalls.h"

#include <gtest/gtest.h>
#include "control/placement/move_history.h"

namespace helium::placement {
namespace {

using namespace std::chrono_literals;

Stuck judge_for(Stalls& stalls, Millis& now, Millis time, const WaitingEndpoint& endpoint) {
  for (const Millis end = now + time; now < end; now += 500ms) stalls.judge(now, {&endpoint, 1});
  return stalls.judge(now, {&endpoint, 1});
}

TEST(Stalls, AWaitCountsOnlyWhileStorageIsHealthy) {
  Stalls stalls;
  Millis now{};
  EXPECT_TRUE(
      judge_for(stalls, now, 1min, {.name = "a", .commit_wait = 1min, .has_safekeepers = false}).endpoints.empty());
  EXPECT_TRUE(judge_for(stalls, now, 3s, {.name = "a", .commit_wait = 1min}).endpoints.empty());
  EXPECT_FALSE(judge_for(stalls, now, 5s, {.name = "a", .commit_wait = 1min}).endpoints.empty());
  EXPECT_TRUE(judge_for(stalls, now, 1min, {.name = "a", .commit_wait = 3s, .page_wait = 9s}).endpoints.empty());
  EXPECT_TRUE(
      judge_for(stalls, now, 1min, {.name = "a", .page_wait = 1min, .login_wait = 1min, .has_pageserver = false})
          .endpoints.empty());
}

TEST(Stalls, AStuckReadMovesTheTenantBeforeTheEndpoint) {
  Stalls stalls;
  Millis now{};
  const Stuck first = judge_for(stalls, now, Stalls::kPageLimit, {.name = "a", .page_wait = 1min});
  EXPECT_TRUE(first.endpoints.empty() && first.shards.size() == 1);
  EXPECT_FALSE(judge_for(stalls, now, Stalls::kPageLimit, {.name = "a", .page_wait = 1min}).endpoints.empty());
  EXPECT_TRUE(judge_for(stalls, now, 1s, {.name = "a", .pageserver = 2, .page_wait = 1min}).shards.empty());
}

TEST(Stalls, AShardMovesIfItsEndpointStaysBehindABrokenLink) {
  Stalls stalls;
  Millis now{};
  const WaitingEndpoint waiting{.name = "a", .pageserver = 7, .page_wait = 1min, .reaches_pageserver = false};
  EXPECT_TRUE(judge_for(stalls, now, Stalls::kPageLimit, waiting).shards.empty());
  EXPECT_TRUE(judge_for(stalls, now, Stalls::kPageLimit, waiting).shards.contains({waiting.shard, 7}));
}

TEST(Stalls, TheRestartsOfAPageserverHideAStuckReadOnlyIfItDoesNotKeepCrashing) {
  for (const bool crashes : {false, true}) {
    Stalls stalls;
    Millis now{};
    WaitingEndpoint waiting{.name = "a", .page_wait = 1min, .does_pageserver_crash = crashes};
    Stuck stuck;
    for (int restart = 0; restart < 5; ++restart) {
      waiting.has_pageserver = false;
      judge_for(stalls, now, 3s, waiting);
      waiting.has_pageserver = true;
      stuck = judge_for(stalls, now, 9s, waiting);
    }
    EXPECT_EQ(stuck.shards.size(), crashes ? 1 : 0);
    EXPECT_TRUE(stuck.endpoints.empty());
  }
}

TEST(FailoverDelays, GrowOnlyWhileEachFailoverIsSoonFollowedByAFailure) {
  const Policy policy;
  FailoverDelays<int> delays;
  Millis now{};
  for (const Millis expected : {0s, 30s, 60s, 120s, 240s, 480s, 480s}) {
    const Millis begin = now;
    for (delays.record_failover(1, now, policy); !delays.is_due(1, now); now += 1s) delays.on_waiting(1, now, policy);
    EXPECT_EQ(now - begin, expected);
  }
  for (int i = 0; i < 5; ++i) {
    delays.record_failover(1, now += 31s, policy);
    EXPECT_TRUE(delays.is_due(1, now));
  }
}

}  // namespace
}  // namespace helium::placement
