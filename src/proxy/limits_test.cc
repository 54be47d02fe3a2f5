#include "proxy/limits.h"

#include <gtest/gtest.h>

#include <list>

namespace helium::proxy {
namespace {

wire::IpAddress ip(std::string_view text) { return wire::parse_ip_range(text).value().first; }

TEST(Lobby, ACrowdPushesOutItsOwn) {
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

TEST(Guesses, CountByAddressAndEndpointForAMinute) {
  Guesses guesses(2);
  const Guesses::Time now;
  guesses.count(ip("1::1"), "ep-a");
  EXPECT_FALSE(guesses.are_used_up(now, ip("1::1"), "ep-a"));
  guesses.count(ip("1::2"), "ep-a");
  EXPECT_TRUE(guesses.are_used_up(now + std::chrono::seconds(59), ip("1::3"), "ep-a"));
  EXPECT_FALSE(guesses.are_used_up(now, ip("1::1"), "ep-b"));
  EXPECT_FALSE(guesses.are_used_up(now, ip("2::1"), "ep-a"));
  EXPECT_FALSE(guesses.are_used_up(now + std::chrono::seconds(60), ip("1::1"), "ep-a"));
}

TEST(Limits, OnlyLoopbackIsLoopback) {
  for (const char* address : {"127.0.0.1", "127.9.9.9", "::1"}) EXPECT_TRUE(is_loopback(ip(address))) << address;
  for (const char* address : {"10.0.0.127", "::", "1::ffff:127.0.0.1", "1::1"}) EXPECT_FALSE(is_loopback(ip(address))) << address;
}

}  // namespace
}  // namespace helium::proxy
