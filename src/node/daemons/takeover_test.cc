// Goal: only the holder of the cluster key can take a node over, and an old order changes nothing.

#include "node/daemons/takeover.h"

#include <gtest/gtest.h>

namespace helium::node {
namespace {

TEST(Takeover, ANodeAcceptsOnlyACurrentOrderForItselfThatIsSignedWithItsClustersKey) {
  const auth::SecretKey key = derive_takeover_key({1}), other_key = derive_takeover_key({2});
  NodeOrders applied;
  applied.revision = 10;
  applied.takeover_key = state::format_node_key(key.public_key());
  Takeover takeover{.node = 2, .incarnation = 3, .store_id = UINT64_MAX};
  takeover.orders.revision = 11;
  const std::string request = sign_takeover(key, takeover);
  EXPECT_EQ(verify_takeover(request, 2, applied).value().store_id, UINT64_MAX);

  EXPECT_FALSE(verify_takeover(request, 3, applied));
  EXPECT_FALSE(verify_takeover(request, 2, NodeOrders()));
  EXPECT_FALSE(verify_takeover(sign_takeover(other_key, takeover), 2, applied));
  for (size_t i = 0; i < request.size(); ++i) {
    std::string changed = request;
    changed[i] ^= 1;
    EXPECT_FALSE(verify_takeover(changed, 2, applied)) << i;
  }
  applied.revision = 12;
  EXPECT_FALSE(verify_takeover(request, 2, applied));
}

}  // namespace
}  // namespace helium::node
