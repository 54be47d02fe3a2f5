// Goal: the leader hands over only to a control node that reaches strictly more nodes, and has done so for a while.
// Method: let the leader miss the reports of node 2, and give it the opinions of node 3.

#include "control/placement/better_leader.h"

#include <gtest/gtest.h>

#include <vector>

namespace helium::placement {
namespace {

// Returns the second at which the leader hands over, or 0 if it does not within a minute.
int second_of_handover(Health::State peer_on_first, Health::State peer_on_second) {
  const Subject first{Subject::Kind::kNode, 1}, second{Subject::Kind::kNode, 2};
  const std::vector<Detector::Watched> watched{{first, 1}, {second, 2}};
  const std::vector<Opinion> opinions{{first, {.state = peer_on_first}}, {second, {.state = peer_on_second}}};
  Detector detector;
  detector.set_peers(std::vector<uint64_t>{2, 3});
  BetterLeader better;
  for (Millis now(0); now < Millis(60'000); now += Millis(200)) {
    detector.update(now, watched, std::vector<Report>{{.node = 1, .received_at = now}}, Policy());
    detector.receive_opinions(3, now, opinions);
    better.compare(detector, 3, opinions, now);
    if (better.exists()) return static_cast<int>(now.count() / 1000);
  }
  return 0;
}

TEST(BetterLeader, ExistsOnlyIfAPeerReachesMoreNodes) {
  using enum Health::State;
  EXPECT_EQ(second_of_handover(kUp, kUp), (Policy().down_after + BetterLeader::kDelay).count() / 1000);
  EXPECT_EQ(second_of_handover(kUp, kDown), 0);
  EXPECT_EQ(second_of_handover(kDown, kUp), 0);
}

}  // namespace
}  // namespace helium::placement
