#include "proxy/limits.h"

#include <gtest/gtest.h>

#include <list>

namespace helium::proxy {
namespace {

wire::IpAddress ip(std::string_view text) { return wire::parse_ip_range(text).value().first; }

TEST(PendingAuthLimiter, EvictsFromTheAddressWithTheMostConnections) {
  PendingAuthLimiter limiter(3);
  std::string evicted;
  std::list<PendingAuthLimiter::Slot> max_connections;
  const auto enter = [&](const char* address, char name) {
    max_connections.emplace_back(limiter, ip(address), [&, name] { evicted += name; });
  };
  enter("10.0.0.1", 'a');
  enter("1::1", 'b');
  enter("1::2", 'c');
  enter("1::3", 'd');
  enter("10.0.0.2", 'e');
  enter("10.0.0.3", 'f');
  EXPECT_EQ(evicted, "bca");
  max_connections.pop_back();
  enter("10.0.0.4", 'g');
  EXPECT_EQ(evicted, "bca");
}

TEST(PasswordThrottle, CountByAddressEndpointAndRoleForAMinute) {
  PasswordThrottle throttle(2);
  const auto is_throttled = [&](int second, const PasswordThrottle::Attempt& attempt) {
    const PasswordThrottle::Time now{std::chrono::seconds(second)};
    throttle.reserve_check(now, attempt, now);
    return throttle.reserve_check(now, attempt, now) != now;
  };
  throttle.record_success({}, {ip("1::1"), "ep-a", "ann"});
  throttle.record_failure({}, {ip("1::1"), "ep-a", "ann"});
  EXPECT_FALSE(is_throttled(0, {ip("1::1"), "ep-a", "ann"}));
  throttle.record_failure({}, {ip("1::2"), "ep-a", "ann"});
  EXPECT_TRUE(is_throttled(59, {ip("1::3"), "ep-a", "ann"}));
  EXPECT_FALSE(is_throttled(59, {ip("1::1"), "ep-a", "bob"}));
  EXPECT_FALSE(is_throttled(59, {ip("1::1"), "ep-b", "ann"}));
  EXPECT_FALSE(is_throttled(59, {ip("2::1"), "ep-a", "ann"}));
  EXPECT_FALSE(is_throttled(60, {ip("1::1"), "ep-a", "ann"}));
}

TEST(PasswordThrottle, NoLineOfGuessesKeepsAClientOut) {
  PasswordThrottle throttle(1);
  const PasswordThrottle::Attempt ann{ip("1::1"), "ep-a", "ann"};
  const PasswordThrottle::Time start, arrival = start + std::chrono::seconds(1);
  throttle.record_failure(start, ann);
  const PasswordThrottle::Time late = arrival + PasswordThrottle::kWaitMax;
  ASSERT_EQ(throttle.reserve_check(late, ann, late), late);  // a guess takes the turn
  EXPECT_GT(throttle.reserve_check(late, ann, arrival + std::chrono::milliseconds(1)), late);
  EXPECT_EQ(throttle.reserve_check(late, ann, arrival), late);
}

// Returns how many passwords the throttle checks in 59 seconds for an address that tries a new role name every 10 ms.
uint64_t guesses_checked_in_a_minute(PasswordThrottle& throttle, bool varies_endpoint) {
  uint64_t checked = 0;
  for (PasswordThrottle::Time now; now < PasswordThrottle::Time() + std::chrono::seconds(59);
       now += std::chrono::milliseconds(10)) {
    const std::string name = std::to_string(checked);
    const PasswordThrottle::Attempt attempt{ip("1::1"), varies_endpoint ? "ep-" + name : "ep-a", name};
    if (throttle.reserve_check(now, attempt, now) != now) continue;
    throttle.record_failure(now, attempt);
    ++checked;
  }
  return checked;
}

TEST(PasswordThrottle, SprayingOverRolesOrEndpointsIsSlow) {
  PasswordThrottle over_roles(10), over_endpoints(10);
  EXPECT_LE(guesses_checked_in_a_minute(over_roles, false), 30u + 120u);
  EXPECT_LE(guesses_checked_in_a_minute(over_endpoints, true), 300u + 120u);
}

TEST(PasswordThrottle, SprayingDelaysOnlyRolesThatTheAddressHasNotProved) {
  PasswordThrottle throttle(1);
  const PasswordThrottle::Time now;
  const PasswordThrottle::Attempt ann{ip("1::1"), "ep-a", "ann"}, bob{ip("1::1"), "ep-a", "bob"},
      eve{ip("1::1"), "ep-a", "eve"};
  throttle.record_success(now, ann);
  for (const char* role : {"a", "b", "c"}) throttle.record_failure(now, {ip("1::1"), "ep-a", role});
  EXPECT_EQ(throttle.reserve_check(now, eve, now), now);
  EXPECT_EQ(throttle.reserve_check(now, bob, now), now + PasswordThrottle::kCheckInterval);
  EXPECT_EQ(throttle.reserve_check(now, ann, now), now);
  throttle.record_success(now, ann);  // ann's correct password must not let eve guess again sooner
  EXPECT_EQ(throttle.reserve_check(now, eve, now), now + PasswordThrottle::kCheckInterval);
  EXPECT_EQ(throttle.reserve_check(now, {ip("1::1"), "ep-b", "bob"}, now), now);
}

TEST(PasswordThrottle, TheLongestWaiterIsCheckedNextUnlessItDisconnected) {
  PasswordThrottle throttle(1);
  const PasswordThrottle::Time start, later = start + std::chrono::milliseconds(1),
                                      turn = start + PasswordThrottle::kCheckInterval;
  const PasswordThrottle::Attempt bob{ip("1::1"), "ep-a", "bob"}, eve{ip("1::1"), "ep-a", "eve"};
  for (const char* role : {"a", "b", "c"}) throttle.record_failure(start, {ip("1::1"), "ep-a", role});
  EXPECT_EQ(throttle.reserve_check(start, eve, start), start);
  EXPECT_EQ(throttle.reserve_check(start, bob, start), turn);
  EXPECT_EQ(throttle.reserve_check(later, eve, later), turn);
  // eve retries first, but is deferred again because bob has waited longer.
  EXPECT_GT(throttle.reserve_check(turn, eve, later), turn);
  EXPECT_EQ(throttle.reserve_check(turn, bob, start), turn);

  // eve becomes the longest waiter and never retries, as if she had disconnected.
  const PasswordThrottle::Time next = throttle.reserve_check(turn, eve, later);
  const PasswordThrottle::Time released = throttle.reserve_check(next, bob, next);
  EXPECT_EQ(released, next + PasswordThrottle::kCheckInterval / 2);
  EXPECT_EQ(throttle.reserve_check(released, bob, next), released);
}

TEST(PasswordThrottle, MemoryIsBounded) {
  PasswordThrottle throttle(10);
  PasswordThrottle::Attempt attempt{ip("1::1"), "ep-a", ""};
  for (size_t id = 0; id < PasswordThrottle::kEntriesMax; ++id) {
    attempt.endpoint = attempt.role = std::to_string(id);
    throttle.record_failure({}, attempt);
  }
  EXPECT_LE(throttle.entry_count(), PasswordThrottle::kEntriesMax + 2);
}

TEST(Limits, OnlyLoopbackIsLoopback) {
  for (const char* address : {"127.0.0.1", "127.9.9.9", "::1"}) EXPECT_TRUE(is_loopback(ip(address))) << address;
  for (const char* address : {"10.0.0.127", "::", "1::ffff:127.0.0.1", "1::1"})
    EXPECT_FALSE(is_loopback(ip(address))) << address;
}

TEST(SharedLimit, AnOwnerGetsHalfOfWhatTheOthersLeave) {
  SharedLimit limit(16, 6);
  for (int round = 0; round < 2; ++round) {  // the second round shows that ended slots are returned
    std::list<SharedLimit::Slot> slots;
    std::string granted;
    for (const char* owner : {"a", "b", "c", "d", "e", "f"}) {
      while (!slots.emplace_back(limit, owner).exceeds_limit()) granted += owner;
    }
    EXPECT_EQ(granted, "aaaaaabbbbbcccde");
  }
}

TEST(MemoryBudget, OneOwnerCannotUseItUpAndSmallSharesAreFree) {
  MemoryBudget budget(400);
  for (int round = 0; round < 2; ++round) {  // the second round shows that ended shares are returned
    std::list<MemoryBudget::Share> shares;
    for (const char* owner : {"a", "b", "c", "d"}) {
      EXPECT_TRUE(shares.emplace_back(budget, owner).grow(MemoryBudget::kFreeBytes + 100));
      EXPECT_FALSE(shares.back().grow(1));
    }
    EXPECT_TRUE(shares.emplace_back(budget, "e").grow(MemoryBudget::kFreeBytes));
    EXPECT_FALSE(shares.back().grow(1));
  }
}

TEST(MemoryBudget, TheSharesOfOneOwnerAddUpAndCanShrink) {
  MemoryBudget budget(400);
  MemoryBudget::Share first(budget, "a"), second(budget, "a");
  ASSERT_TRUE(first.grow(MemoryBudget::kFreeBytes + 70));
  EXPECT_FALSE(second.grow(MemoryBudget::kFreeBytes + 31));
  first.shrink(1);
  EXPECT_TRUE(second.grow(MemoryBudget::kFreeBytes + 31));
  first.shrink(MemoryBudget::kFreeBytes);
  EXPECT_TRUE(second.grow(69));
  EXPECT_FALSE(second.grow(1));
}

}  // namespace
}  // namespace helium::proxy
