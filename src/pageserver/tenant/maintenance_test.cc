// Goal: periodic maintenance skips an idle timeline, and visits it again for as long as it has any pending work.
// Method: the test runs the rounds itself on one timeline, and counts the visits.

#include "pageserver/tenant/maintenance.h"

#include <gtest/gtest.h>

#include "pageserver/testing/test_timeline.h"

namespace helium::pageserver {
namespace {

class IdleMaintenance : public TestTimeline {
 protected:
  void SetUp() override {
    TestTimeline::SetUp();
    ASSERT_TRUE(timeline_->announce_history({{1, kStart}}).has_value());
    end_ = ingest(commit(1001));
    ASSERT_TRUE(timeline_->checkpoint().has_value());
    TimelineOptions with_set = options();
    with_set.maintenance_set = set_;
    entry_.timeline = *Timeline::attach(root_id_, timeline_->store(), nullptr, with_set);
    entry_.receiver = std::make_shared<WalReceiver>(entry_.timeline);
  }
  void TearDown() override {
    entry_ = {};
    TestTimeline::TearDown();
  }
  int visits_in_three_rounds(Clock::time_point now = Clock::now()) {
    int visits = 0;
    for (int round = 0; round < 3; ++round) {
      if (set_->take().empty()) continue;
      maintain_timeline(entry_, now);
      ++visits;
    }
    return visits;
  }

  const std::shared_ptr<MaintenanceSet> set_ = std::make_shared<MaintenanceSet>();
  const HostPort safekeeper_{"127.0.0.1", 1};
  TimelineEntry entry_;
  Lsn end_;
  Status read_;
};

TEST_F(IdleMaintenance, WaitingReaderIsVisitedUntilItTimesOut) {
  const auto deadline = Clock::now() + std::chrono::hours(1);
  entry_.timeline->when_readable(end_, deadline, [](Status) {});
  EXPECT_EQ(visits_in_three_rounds(), 0);
  entry_.timeline->when_readable(end_ + 800, deadline, [this](Status status) { read_ = std::move(status); });
  EXPECT_EQ(visits_in_three_rounds(), 3);
  EXPECT_EQ(visits_in_three_rounds(deadline), 1);
  ASSERT_FALSE(read_.has_value());
  EXPECT_EQ(read_.error().code, ErrorCode::kTimeout);
}

TEST_F(IdleMaintenance, TimelineIsVisitedWhileItCanIngest) {
  ASSERT_TRUE(entry_.timeline->start_ingest().has_value());
  EXPECT_EQ(visits_in_three_rounds(), 3);
  entry_.timeline->release_ingest_state();
  ASSERT_TRUE(entry_.timeline->checkpoint().has_value());
  EXPECT_EQ(visits_in_three_rounds(), 1);
}

TEST_F(IdleMaintenance, TimelineIsVisitedWhileASafekeeperHasMoreWalOrLacksAReport) {
  entry_.receiver->stop();  // No thread starts, as when the limit on threads is reached.
  entry_.receiver->on_progress(safekeeper_, end_, kStart);
  EXPECT_EQ(visits_in_three_rounds(), 3);
  entry_.receiver->on_progress(safekeeper_, end_, end_);
  EXPECT_EQ(visits_in_three_rounds(), 1);
  entry_.receiver->on_hint(safekeeper_, end_ + 800);
  EXPECT_EQ(visits_in_three_rounds(), 3);
  const auto after_hint = Clock::now() + WalSources::kHintLifetime;
  EXPECT_EQ(visits_in_three_rounds(after_hint), 1);
  entry_.receiver->on_progress(safekeeper_, end_ + 800, end_);
  EXPECT_EQ(visits_in_three_rounds(after_hint), 3);
}

}  // namespace
}  // namespace helium::pageserver
