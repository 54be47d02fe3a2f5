#include "common/io/peer_owner.h"

#include <gtest/gtest.h>
#include <sys/fsuid.h>
#include <unistd.h>

namespace helium {
namespace {

TEST(PeerOwner, IsKnownOnlyBetweenAcceptAndClose) {
  const uid_t acceptor = ::geteuid() == 0 ? 54321 : ::geteuid();
  for (const SocketTable table : {SocketTable::kAny, SocketTable::kProc}) {
    const Fd listener = tcp_listen({"127.0.0.1", 0}).value();
    const Fd client = tcp_connect({"127.0.0.1", local_port(listener)}, Timeout(10'000)).value();
    EXPECT_FALSE(peer_owner(client.get(), Timeout(1), table));
    ::setfsuid(acceptor);
    Fd accepted = tcp_accept(listener).value();
    ::setfsuid(::geteuid());
    EXPECT_EQ(peer_owner(client.get(), Timeout(10'000), table).value(), acceptor);
    accepted.reset();
    EXPECT_FALSE(peer_owner(client.get(), Timeout(10'000), table));
  }
}

}  // namespace
}  // namespace helium
