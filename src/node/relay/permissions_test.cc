// Goal: only the control plane and the nodes with a proxy can reach an endpoint's sockets.
// Method: try every kind of request with each kind of token.

#include "node/relay/permissions.h"

#include <gtest/gtest.h>

namespace helium::relay {
namespace {

TEST(RelayPermissions, OtherTokensAndOtherNodesMayDoNothing) {
  using enum auth::Role;
  state::NodeConfig proxy, other;
  proxy.roles = {state::NodeRole::kProxy};
  other.roles = {state::NodeRole::kSafekeeper, state::NodeRole::kPageserver};
  for (int kind = 0; kind <= static_cast<int>(wire::RelayKind::kCancel); ++kind) {
    const wire::RelayRequest request{.kind = static_cast<wire::RelayKind>(kind), .link = "x"};
    for (const auth::Role role : {kCompute, kReader, kReplica, kSafekeeper, kPageserver, kBroker})
      EXPECT_FALSE(is_permitted({.role = role}, proxy, request));
    EXPECT_EQ(is_permitted({.role = kNode}, other, request), wire::is_between_agents(request.kind));
    EXPECT_FALSE(is_permitted({.role = kNode}, std::nullopt, request));
    EXPECT_EQ(is_permitted({.role = kNode}, proxy, request), request.kind != wire::RelayKind::kAgentHttp);
  }
  // A session without a link would avoid the lease.
  EXPECT_FALSE(is_permitted({.role = kNode}, proxy, {.kind = wire::RelayKind::kPostgres, .dir = "main"}));
  EXPECT_TRUE(is_permitted({.role = kControl}, other, {.kind = wire::RelayKind::kPostgres, .dir = "main"}));
}

}  // namespace
}  // namespace helium::relay
