// Goal: the leader hands over only to a control node that reaches strictly more nodes, and has done so for a while.
// Method: let the leader miss the reports of node 2 and give it the opinions of node 3, or let it miss opinions.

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

// Like second_of_handover(). All peers respond before `failure`, and only the first `responding` ones from then on.
int second_without_opinions(const std::vector<uint64_t>& peers, size_t responding, Millis failure, bool has_successor) {
  const Subject own{Subject::Kind::kNode, 1};
  Detector detector;
  detector.set_peers(peers);
  BetterLeader better;
  for (Millis now(0); now < Millis(60'000); now += Millis(200)) {
    detector.update(now, std::vector<Detector::Watched>{{own, 1}}, {}, Policy());
    better.check_opinions(detector, has_successor, now);
    if (better.exists()) return static_cast<int>(now.count() / 1000);
    for (size_t i = 0; i < (now < failure ? peers.size() : responding); ++i)
      detector.receive_opinions(peers[i], now, {{own, {}}});
  }
  return 0;
}

TEST(BetterLeader, ALeaderThatLosesMostOpinionsHandsOver) {
  constexpr Millis kFailure(10'200);
  constexpr int kHandover = 10 + 3 + BetterLeader::kDelay.count() / 1000;  // An opinion counts for three seconds.
  for (const bool has_successor : {true, false}) {
    EXPECT_EQ(second_without_opinions({2, 3}, 0, kFailure, has_successor), kHandover);
    EXPECT_EQ(second_without_opinions({2, 3}, 1, kFailure, has_successor), 0);
    EXPECT_EQ(second_without_opinions({2, 3, 4, 5}, 1, kFailure, has_successor), kHandover);
    EXPECT_EQ(second_without_opinions({2, 3, 4, 5}, 2, kFailure, has_successor), 0);
    EXPECT_EQ(second_without_opinions({}, 0, kFailure, has_successor), 0);
  }
}

TEST(BetterLeader, ALeaderThatNeverHadMostOpinionsHandsOverOnlyToAKnownSuccessor) {
  EXPECT_EQ(second_without_opinions({2, 3}, 0, Millis(0), true), BetterLeader::kDelay.count() / 1000);
  EXPECT_EQ(second_without_opinions({2, 3}, 0, Millis(0), false), 0);
}

}  // namespace
}  // namespace helium::placement
