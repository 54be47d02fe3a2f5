#include "control/placement/detector.h"

#include <gtest/gtest.h>

namespace helium::placement {
namespace {

using namespace std::chrono_literals;

class DetectorTest : public testing::Test {
 protected:
  // Lets time pass. Nodes 2 and 3 always report, and node 1 does if `reports` is true. Returns node 1's health.
  Health pass(Millis time, bool reports) {
    for (const Millis end = now_ + time; now_ < end;) {
      now_ += 1s;
      for (Report& each : reports_) each.received_at = reports || each.node != 1 ? now_ : each.received_at;
      detector_.update(now_, watched_, reports_, Policy());
    }
    return detector_.health(watched_[0].subject);
  }

  Detector detector_;
  Millis now_ = 1h;
  std::vector<Detector::Watched> watched_{{{Subject::Kind::kNode, 1}, 1}, {{Subject::Kind::kSafekeeper, 7}, 1}};
  std::vector<Report> reports_{{1}, {2}, {3}};
};

TEST_F(DetectorTest, ANodeIsDownAfterFiveSecondsWithoutAReport) {
  EXPECT_TRUE(pass(9s, true).takes_work());
  EXPECT_EQ(pass(4s, false).state, Health::State::kUnknown);
  EXPECT_TRUE(pass(1s, false).is_down());
}

TEST_F(DetectorTest, OnlyItsOwnNodeCanReportADaemonAsHealthy) {
  reports_[1].healthy = {watched_[1].subject};
  pass(9s, true);
  EXPECT_TRUE(detector_.health(watched_[1].subject).is_down());
}

TEST_F(DetectorTest, APauseOfTheControlPlaneDoesNotCountAsSilence) {
  pass(9s, true);
  now_ += 1h;
  EXPECT_FALSE(pass(5s, false).is_down());
  const Health health = pass(1s, false);
  EXPECT_TRUE(health.is_down());
  EXPECT_EQ(health.silence, 5s);
}

TEST_F(DetectorTest, TheDelayAfterAReturnDoubles) {
  pass(1s, true);
  for (const Millis delay : {60s, 120s, 240s}) {
    pass(5s, false);
    EXPECT_FALSE(pass(delay, true).takes_work());
    EXPECT_TRUE(pass(1s, true).takes_work());
  }
}

TEST_F(DetectorTest, AClockIsComparedWithMostNodesAndNotWithTheReceiver) {
  for (Report& each : reports_) each.clock_offset = 10min;
  EXPECT_FALSE(pass(1s, true).has_wrong_clock);
  reports_[0].clock_offset = 0min;
  EXPECT_TRUE(pass(1s, true).has_wrong_clock);
}

TEST(Agree, OneControlNodeOfThreeDecidesNothing) {
  const Health up{Health::State::kUp}, down{Health::State::kDown, 6s}, down_for_long{Health::State::kDown, 9min};
  EXPECT_TRUE(agree(std::vector{up, up, down}, 3).is_up());
  EXPECT_EQ(agree(std::vector{down}, 3).state, Health::State::kUnknown);
  const Health agreed = agree(std::vector{up, down_for_long, down}, 3);
  EXPECT_TRUE(agreed.is_down());
  EXPECT_EQ(agreed.silence, 6s);
}

TEST_F(DetectorTest, OnlyMostControlNodesCanFindANodeDown) {
  const Subject node = watched_[0].subject;
  const auto receive = [&](uint64_t peer, Health::State state) {
    detector_.receive_opinions(peer, now_, {{node, {state}}});
  };
  ASSERT_TRUE(pass(9s, false).is_down());
  EXPECT_TRUE(detector_.agreed(node).is_down()) << "a single control node decides alone";
  detector_.set_peers(std::vector<uint64_t>{2, 3});
  receive(9, Health::State::kDown);
  EXPECT_EQ(detector_.agreed(node).state, Health::State::kUnknown) << "node 9 is no peer";
  for (const uint64_t peer : {2, 3}) receive(peer, Health::State::kUp);
  EXPECT_TRUE(detector_.agreed(node).is_up()) << "only the leader's link is bad";
  receive(2, Health::State::kDown);
  EXPECT_TRUE(detector_.agreed(node).is_down());
  pass(3s, false);
  EXPECT_EQ(detector_.agreed(node).state, Health::State::kUnknown) << "the opinions are too old";
  detector_.set_peers({});
  EXPECT_TRUE(detector_.agreed(node).is_down());
}

}  // namespace
}  // namespace helium::placement
