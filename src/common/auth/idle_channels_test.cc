#include "common/auth/idle_channels.h"

#include <gtest/gtest.h>
#include <sys/socket.h>

namespace helium::auth {
namespace {

// Returns the server's end of the connection.
Fd add_idle_connection(IdleChannels& idle, const HostPort& server) {
  int ends[2];
  EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
  idle.put(server, Channel(Fd(ends[0])));
  return Fd(ends[1]);
}

TEST(IdleChannels, ReturnsOnlyOpenAndRecentConnectionsOfTheSameServer) {
  IdleChannels idle(std::chrono::hours(1)), expiring(Timeout(0));
  const Fd open = add_idle_connection(idle, {"a", 1}), expired = add_idle_connection(expiring, {"a", 1});
  add_idle_connection(idle, {"a", 1}).reset();
  EXPECT_FALSE(idle.take({"a", 2}));
  EXPECT_TRUE(idle.take({"a", 1}).value().send_all(as_bytes("x")));
  EXPECT_FALSE(idle.take({"a", 1}));
  EXPECT_FALSE(expiring.take({"a", 1}));
}

}  // namespace
}  // namespace helium::auth
