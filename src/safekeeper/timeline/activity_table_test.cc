// Goal: an idle timeline causes no visits and no messages, but only once nobody needs them, and only until it changes.
// Method: the table alone, and a safekeeper without background threads whose rounds and clock the test controls.

#include "safekeeper/timeline/activity_table.h"

#include <gtest/gtest.h>

#include "common/object_store/memory_store.h"
#include "safekeeper/safekeeper.h"
#include "safekeeper/test_support.h"

namespace helium::safekeeper {
namespace {

// Tests member 1 of {1, 2}, with an evicted timeline that has no pending work.
class ActivityTableTest : public testing::Test {
 protected:
  ActivityTableTest() {
    TimelineView& view = visit_.view;
    view.membership = {1, {{1, "one", 1, 1}, {2, "two", 2, 2}}, {}, {}};
    view.residency = Residency::kEvicted;
    view.start_lsn = Lsn(100);
    view.flush_lsn = view.commit_lsn = view.remote_consistent_lsn = Lsn(200);
    peer_.id = id_;
    peer_.safekeeper_id = 2;
    peer_.generation = 1;
    peer_.flush_lsn = peer_.commit_lsn = peer_.remote_consistent_lsn = Lsn(200);
    table_.add(id_, time_.now());
  }
  std::string state() const {
    return table_.snapshot().to_visit.empty() ? "dormant" : table_.is_busy(id_) ? "busy" : "quiet";
  }
  std::string visit_after(Age delay) {
    time_.advance(delay);
    visit_.began_at = time_.now();
    table_.on_visit(id_, visit_);
    return state();
  }
  std::string report_and_wait() {
    table_.on_peer_report(peer_, time_.now());
    return visit_after(ActivityTable::kQuietAfter);
  }

  const TenantTimelineId id_{random_id<TenantId>(), random_id<TimelineId>()};
  ManualTime time_;
  ActivityTable table_{1};
  ActivityTable::Visit visit_;
  broker::TimelineProgress peer_;
};

TEST_F(ActivityTableTest, TimelineIsBusyWhileAPeerIsUnknownOrLags) {
  EXPECT_EQ(visit_after(ActivityTable::kQuietAfter), "busy");
  peer_.commit_lsn = Lsn(150);
  EXPECT_EQ(report_and_wait(), "busy");
  peer_.commit_lsn = Lsn(200);
  EXPECT_EQ(report_and_wait(), "dormant");
}

TEST_F(ActivityTableTest, OnlyAReportThatDiffersEndsTheDormantState) {
  ASSERT_EQ(report_and_wait(), "dormant");
  table_.on_peer_report(peer_, time_.now());
  EXPECT_EQ(state(), "dormant");
  peer_.flush_lsn = Lsn(300);
  table_.on_peer_report(peer_, time_.now());
  EXPECT_EQ(state(), "busy");
}

TEST_F(ActivityTableTest, ChangesIncludeATimelineOnceAfterItBecameDormantOrWasRemoved) {
  std::optional<uint64_t> position;
  const auto take_changes = [&] {
    const ActivityTable::Changes changes = table_.changes_since(position);
    position = changes.position;
    return changes.ids ? std::to_string(changes.ids->count(id_)) : "all";
  };
  EXPECT_EQ(take_changes(), "all");
  EXPECT_EQ(take_changes(), "1");
  ASSERT_EQ(report_and_wait(), "dormant");
  EXPECT_EQ(take_changes(), "1");
  EXPECT_EQ(take_changes(), "0");
  table_.remove(id_);
  EXPECT_EQ(take_changes(), "1");
  for (size_t i = 0; i <= ActivityTable::kRetainedChanges; ++i) table_.remove({});
  EXPECT_EQ(take_changes(), "all");
}

TEST_F(ActivityTableTest, ChangeDuringAVisitIsNotLost) {
  ASSERT_EQ(report_and_wait(), "dormant");
  table_.on_change(id_, visit_.began_at + Age(1));
  EXPECT_EQ(visit_after(Age(0)), "busy");
}

TEST_F(ActivityTableTest, TimelineIsBusyWithAWriterOrUncommittedWal) {
  visit_.has_writers = true;
  EXPECT_EQ(report_and_wait(), "busy");
  visit_.has_writers = false;
  visit_.view.flush_lsn = peer_.flush_lsn = Lsn(300);
  EXPECT_EQ(report_and_wait(), "busy");
}

TEST_F(ActivityTableTest, TimelineWithPendingWorkIsStillVisited) {
  visit_.has_unsaved_state = true;
  EXPECT_EQ(report_and_wait(), "quiet");
  visit_.has_unsaved_state = false;
  visit_.view.residency = Residency::kClosed;
  EXPECT_EQ(report_and_wait(), "quiet");
  visit_.view.residency = Residency::kEvicted;
  visit_.view.remote_consistent_lsn = peer_.remote_consistent_lsn = Lsn(150);
  EXPECT_EQ(report_and_wait(), "quiet");
}

// A safekeeper that is the only member of its timelines.
class IdleTimelines : public testing::Test {
 protected:
  // Unlike ManualTime, it may be read by the upload threads while it advances.
  struct SharedTime : TimeSource {
    TimePoint now() const override { return value; }
    std::atomic<TimePoint> value = TimePoint() + std::chrono::hours(1);
  };

  std::shared_ptr<Timeline> create() {
    ControlFile control;
    control.safekeeper_id = 1;
    control.id = {random_id<TenantId>(), random_id<TimelineId>()};
    control.pg_version = test::kPgVersion;
    control.system_id = test::kSystemId;
    control.acceptor.membership = {1, {{1, "one", 1, 1}}, {}, {}};
    control.acceptor.start_lsn = control.acceptor.commit_lsn = test::kStart;
    control.flushed_lsn = control.verify_lsn = control.local_start_lsn = test::kStart;
    CHECK(safekeeper_->create_timeline(control).has_value());
    return *safekeeper_->timeline(control.id);
  }
  static Status commit_first_record(Timeline& timeline) {
    const wire::VoteRequest vote{.generation = 1, .term = 1, .proposer = random_id<ProposerId>()};
    HELIUM_TRY(timeline.acceptor().on_vote_request(vote));
    HELIUM_TRY(timeline.acceptor().on_elected(
        {.generation = 1, .term = 1, .proposer = vote.proposer, .history = {{1, test::kStart}}}));
    test::WalGenerator generator(test::kStart);
    const Bytes wal = generator.record(100);
    HELIUM_TRY(timeline.acceptor().append({.generation = 1,
                                           .term = 1,
                                           .reply_requested = true,
                                           .start_lsn = test::kStart,
                                           .commit_lsn = generator.end(),
                                           .wal = wal}));
    timeline.acceptor().flush();
    return {};
  }
  // Lets an hour pass, and returns how many timelines are still visited.
  size_t visits_after_an_hour() {
    time_.value = time_.now() + std::chrono::hours(1);
    safekeeper_->run_housekeeping();
    return safekeeper_->run_housekeeping();
  }

  test::TempDir dir_;
  SharedTime time_;
  const std::shared_ptr<MemoryStore> store_ = std::make_shared<MemoryStore>();
  const std::shared_ptr<Marker> marker_ =
      std::make_shared<Marker>(store_, Marker::Options{{"c1", dir_.path().string()}});
  const std::unique_ptr<Safekeeper> safekeeper_ = *Safekeeper::open({.id = 1,
                                                                     .datadir = dir_.path() / "sk",
                                                                     .environment = {.time = &time_, .store = store_},
                                                                     .backup = {.marker = marker_}});
};

TEST_F(IdleTimelines, DormantTimelinesAreNotVisitedAndShareOneMessageInEachRound) {
  for (int i = 0; i < 3; ++i) create();
  EXPECT_EQ(safekeeper_->run_housekeeping(), 3u);
  EXPECT_EQ(visits_after_an_hour(), 0u);
  std::map<TenantTimelineId, int> messages;
  for (uint64_t round = 0; round < 60; ++round) {
    for (const TenantTimelineId& id : safekeeper_->timelines_to_republish(round)) ++messages[id];
  }
  EXPECT_EQ(messages.size(), 3u);
  for (const auto& [id, count] : messages) EXPECT_EQ(count, 20);
}

TEST_F(IdleTimelines, TimelineThatAReaderRestoresIsVisitedUntilItIsEvictedAgain) {
  const auto timeline = create();
  create();
  const auto messages_in_a_minute = [&] {
    size_t count = 0;
    for (uint64_t round = 0; round < 60; ++round)
      count += safekeeper_->timelines_to_republish(round).count(timeline->id());
    return count;
  };
  ASSERT_EQ(visits_after_an_hour(), 0u);
  ASSERT_TRUE(timeline->wal().ensure_open());
  EXPECT_EQ(messages_in_a_minute(), 60u);
  EXPECT_EQ(visits_after_an_hour(), 1u);
  EXPECT_LE(messages_in_a_minute(), 31u) << "a quiet timeline gets its share of the rotation, and one batch";
  ASSERT_TRUE(timeline->evictor().evict());
  EXPECT_EQ(visits_after_an_hour(), 0u);
}

TEST_F(IdleTimelines, DormantTimeDoesNotCountAsUploadLag) {
  const auto timeline = create();
  ASSERT_EQ(visits_after_an_hour(), 0u);
  ASSERT_EQ(visits_after_an_hour(), 0u);
  const TimelineWal::WriterGuard writer(timeline->wal());
  ASSERT_TRUE(commit_first_record(*timeline));
  time_.value = time_.now() + Age(700);
  EXPECT_EQ(safekeeper_->run_housekeeping(), 1u);
  EXPECT_EQ(safekeeper_->backup()->max_lag(), Age(700));
}

TEST_F(IdleTimelines, DormantTimelineIsUploadedAgainIfTheStoreLosesItsWal) {
  WalBackup& backup = *safekeeper_->backup();
  // A missing first record would look like an interrupted renewal, and not like a loss.
  for (int i = 0; i < 2; ++i) ASSERT_TRUE(marker_->renew());
  backup.renew_marker();
  const auto timeline = create();
  ASSERT_TRUE(commit_first_record(*timeline));
  timeline->advance_remote_consistent_lsn(timeline->view().commit_lsn);
  ASSERT_TRUE(backup.upload(timeline));
  ASSERT_TRUE(timeline->evictor().evict());
  ASSERT_EQ(visits_after_an_hour(), 0u);

  const std::vector<ObjectInfo> objects = *store_->list("");
  for (const ObjectInfo& object : objects) ASSERT_TRUE(store_->remove(object.key));
  ASSERT_TRUE(marker_->renew());
  backup.renew_marker();
  ASSERT_TRUE(backup.has_backlog(timeline->id()));
  EXPECT_EQ(safekeeper_->run_housekeeping(), 1u);
  EXPECT_TRUE(eventually([&] { return !backup.has_backlog(timeline->id()); }, std::chrono::seconds(60)));
  EXPECT_EQ(visits_after_an_hour(), 0u);
}

}  // namespace
}  // namespace helium::safekeeper
