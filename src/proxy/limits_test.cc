#include "proxy/limits.h"

#include <gtest/gtest.h>

#include <list>

namespace helium::proxy {
namespace {

wire::IpAddress ip(std::string_view text) { return wire::parse_ip_range(text).value().first; }

TEST(PendingAuthLimiter, ACrowdPushesOutItsOwn) {
  Lobby lobby(3);
  std::string evicted;
  std::list<Lobby::Place> places;
  const auto enter = [&](const char* address, char name) {
    places.emplace_back(lobby, ip(address), [&, name] { evicted += name; });
  };
  enter("10.0.0.1", 'a');
  enter("1::1", 'b');
  enter("1::2", 'c');
  enter("1::3", 'd');
  enter("10.0.0.2", 'e');
  enter("10.0.0.3", 'f');
  EXPECT_EQ(evicted, "bca");
  places.pop_back();
  enter("10.0.0.4", 'g');
  EXPECT_EQ(evicted, "bca");
}

TEST(PasswordThrottle, CountByAddressEndpointAndRoleForAMinute) {
  Guesses guesses(2);
  const Guesses::Time now;
  guesses.count_wrong(now, {ip("1::1"), "ep-a", "ann"});
  EXPECT_FALSE(guesses.are_used_up(now, {ip("1::1"), "ep-a", "ann"}));
  guesses.count_wrong(now, {ip("1::2"), "ep-a", "ann"});
  EXPECT_TRUE(guesses.are_used_up(now + std::chrono::seconds(59), {ip("1::3"), "ep-a", "ann"}));
  EXPECT_FALSE(guesses.are_used_up(now, {ip("1::1"), "ep-a", "bob"}));
  EXPECT_FALSE(guesses.are_used_up(now, {ip("1::1"), "ep-b", "ann"}));
  EXPECT_FALSE(guesses.are_used_up(now, {ip("2::1"), "ep-a", "ann"}));
  EXPECT_FALSE(guesses.are_used_up(now + std::chrono::seconds(60), {ip("1::1"), "ep-a", "ann"}));
}

// Returns how many different role names one address gets checked in 59 seconds if it tries every 10 ms.
uint64_t sprayed_in_a_minute(Guesses& guesses, bool varies_endpoint) {
  uint64_t checked = 0;
  for (Guesses::Time now; now < Guesses::Time() + std::chrono::seconds(59); now += std::chrono::milliseconds(10)) {
    const std::string name = std::to_string(checked);
    const Guesses::Attempt attempt{ip("1::1"), varies_endpoint ? "ep-" + name : "ep-a", name};
    if (guesses.take_turn(now, attempt, now) != now) continue;
    guesses.count_wrong(now, attempt);
    ++checked;
  }
  return checked;
}

TEST(PasswordThrottle, SprayingOverRolesOrEndpointsIsSlow) {
  Guesses over_roles(10), over_endpoints(10);
  EXPECT_LE(sprayed_in_a_minute(over_roles, false), 30u + 120u);
  EXPECT_LE(sprayed_in_a_minute(over_endpoints, true), 300u + 120u);
}

TEST(PasswordThrottle, SprayingDelaysOnlyRolesThatTheAddressHasNotProved) {
  Guesses guesses(1);
  const Guesses::Time now;
  const Guesses::Attempt ann{ip("1::1"), "ep-a", "ann"}, bob{ip("1::1"), "ep-a", "bob"}, eve{ip("1::1"), "ep-a", "eve"};
  guesses.count_right(now, ann);
  for (const char* role : {"a", "b", "c"}) guesses.count_wrong(now, {ip("1::1"), "ep-a", role});
  EXPECT_EQ(guesses.take_turn(now, eve, now), now);
  EXPECT_EQ(guesses.take_turn(now, bob, now), now + Guesses::kPause);
  EXPECT_EQ(guesses.take_turn(now, ann, now), now);
  guesses.count_right(now, ann);  // this must not give the guesser another turn
  EXPECT_EQ(guesses.take_turn(now, eve, now), now + Guesses::kPause);
  EXPECT_EQ(guesses.take_turn(now, {ip("1::1"), "ep-b", "bob"}, now), now);
  EXPECT_FALSE(guesses.are_used_up(now, bob));
}

TEST(PasswordThrottle, TheLongestWaiterGetsTheTurnUnlessItHasLeft) {
  Guesses guesses(1);
  const Guesses::Time start, later = start + std::chrono::milliseconds(1), turn = start + Guesses::kPause;
  const Guesses::Attempt bob{ip("1::1"), "ep-a", "bob"}, eve{ip("1::1"), "ep-a", "eve"};
  for (const char* role : {"a", "b", "c"}) guesses.count_wrong(start, {ip("1::1"), "ep-a", role});
  EXPECT_EQ(guesses.take_turn(start, eve, start), start);
  EXPECT_EQ(guesses.take_turn(start, bob, start), turn);
  EXPECT_EQ(guesses.take_turn(later, eve, later), turn);
  EXPECT_GT(guesses.take_turn(turn, eve, later), turn);  // the guesser retries first, but has waited less
  EXPECT_EQ(guesses.take_turn(turn, bob, start), turn);

  const Guesses::Time next = guesses.take_turn(turn, eve, later);  // this client disconnects
  const Guesses::Time released = guesses.take_turn(next, bob, next);
  EXPECT_EQ(released, next + Guesses::kPause / 2);
  EXPECT_EQ(guesses.take_turn(released, bob, next), released);
}

TEST(PasswordThrottle, MemoryIsBounded) {
  Guesses guesses(10);
  Guesses::Attempt attempt{ip("1::1"), "ep-a", ""};
  for (size_t number = 0; number < Guesses::kEntriesMax; ++number) {
    attempt.endpoint = attempt.role = std::to_string(number);
    guesses.count_wrong({}, attempt);
  }
  EXPECT_LE(guesses.entries(), Guesses::kEntriesMax + 2);
}

TEST(Limits, OnlyLoopbackIsLoopback) {
  for (const char* address : {"127.0.0.1", "127.9.9.9", "::1"}) EXPECT_TRUE(is_loopback(ip(address))) << address;
  for (const char* address : {"10.0.0.127", "::", "1::ffff:127.0.0.1", "1::1"}) EXPECT_FALSE(is_loopback(ip(address))) << address;
}

}  // namespace
}  // namespace helium::proxy
