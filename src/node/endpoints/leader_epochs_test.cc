// Goal: a former leader is refused for as long as its successor is heard, and a restored cluster is not refused for
// ever.

#include "node/endpoints/leader_epochs.h"

#include <gtest/gtest.h>

namespace helium::node {

TEST(LeaderEpochs, ALowerEpochIsRefusedUntilTheHigherOneFallsSilent) {
  LeaderEpochs epochs;
  LeaderEpochs::Time now;
  EXPECT_TRUE(epochs.admit(5, now));
  for (int round = 0; round < 4; ++round) {
    EXPECT_TRUE(epochs.admit(9, now));
    EXPECT_FALSE(epochs.admit(5, now += LeaderEpochs::kLifetime / 2));
  }
  EXPECT_TRUE(epochs.admit(5, now + LeaderEpochs::kLifetime / 2));
}

}  // namespace helium::node
