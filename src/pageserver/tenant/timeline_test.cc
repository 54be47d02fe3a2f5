// Goal: branches begin at the right LSN, even ahead of their ancestor, and the data that they share stays correct.
// Method: handmade records on a root, and branches at rounded, exact and future positions.

#include <atomic>
#include <future>
#include <optional>
#include <thread>
#include <vector>

#include "pageserver/layer/files/block_cache.h"
#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/read/lru_map.h"
#include "pageserver/read/lsn_waiters.h"
#include "pageserver/testing/test_timeline.h"
#include "pageserver/wal/wal_sources.h"
#include "common/pg/wal/wal_position.h"

namespace helium::pageserver {
namespace {

class Branches : public TestTimeline {};

TEST_F(Branches, ARequestedPositionIsRoundedDownToAStoredOne) {
  const Lsn committed = ingest(commit(1001));
  ingest(full_page(kRel, 0, 1));
  const Lsn last = ingest(full_page(kRel, 1, 1));
  EXPECT_EQ(timeline_->branch_point(Lsn(last.bytes() - 8), Timeline::Rounding::kDown)->lsn, committed);
  EXPECT_EQ(timeline_->branch_point(last, Timeline::Rounding::kExact)->lsn, last);
  EXPECT_EQ(timeline_->branch_point(last + 8, Timeline::Rounding::kDown).error().code, ErrorCode::kLsnInFuture);
  EXPECT_EQ(timeline_->branch_point(Lsn(kStart.bytes() - 8), Timeline::Rounding::kDown).error().code,
            ErrorCode::kLsnTooOld);
}

TEST_F(Branches, AnExactPositionThatIngestHasJustPassedIsStillFound) {
  ingest(commit(1001));
  const Lsn exact = ingest(full_page(kRel, 0, 1));
  ingest(full_page(kRel, 0, 2));
  const auto point = timeline_->branch_point(exact, Timeline::Rounding::kExact);
  ASSERT_TRUE(point.has_value());
  EXPECT_EQ(point->lsn, exact);
  ASSERT_TRUE(point->start.has_value());
  const auto child = branch(timeline_, *point, "child");
  EXPECT_EQ(*child->start_ingest(), exact);
  EXPECT_EQ(child->start_point(exact)->checkpoint.next_full_xid, 1002u);
  EXPECT_EQ(static_cast<int>(child->reader().get_rel_page(kRel, 0, exact)->view().back()), 1);
}

TEST_F(Branches, ABranchAheadOfItsAncestorWaitsForIt) {
  ingest(commit(1001));
  // Compute where the next record will end.
  const RecordBuilder next = full_page(kRel, 0, 7);
  const Lsn middle = next_start_ + ((next.build(last_start_).size() + 7) & ~size_t{7});
  const auto point = timeline_->branch_point(middle, Timeline::Rounding::kExact);
  ASSERT_TRUE(point.has_value());
  EXPECT_EQ(point->lsn, middle);
  EXPECT_FALSE(point->start.has_value());
  const auto child = branch(timeline_, *point, "child");
  EXPECT_EQ(child->readable_lsn(), timeline_->last_record_lsn());
  EXPECT_EQ(child->start_ingest().error().code, ErrorCode::kUnavailable);

  bool reached = false;
  child->when_readable(middle, Clock::now() + std::chrono::seconds(60),
                       [&](Status status) { reached = status.has_value(); });
  EXPECT_FALSE(reached);
  EXPECT_EQ(ingest(next), middle);
  EXPECT_TRUE(reached);
  ingest(full_page(kRel, 0, 8));
  EXPECT_EQ(child->readable_lsn(), middle);
  EXPECT_EQ(static_cast<int>(child->reader().get_rel_page(kRel, 0, middle)->view().back()), 7);
  EXPECT_EQ(*child->start_ingest(), middle);
}

// A walk that queried each ancestor twice would take 2^60 steps.
TEST_F(Branches, ALongLaggingChainRespondsImmediately) {
  ingest(commit(1001));
  const RecordBuilder next = full_page(kRel, 0, 7);
  const Lsn ahead = next_start_ + ((next.build(last_start_).size() + 7) & ~size_t{7});
  std::vector<std::shared_ptr<Timeline>> chain{timeline_};
  for (int i = 0; i < 60; ++i) {
    const auto point = chain.back()->branch_point(ahead, Timeline::Rounding::kExact);
    ASSERT_TRUE(point.has_value()) << point.error().message;
    chain.push_back(branch(chain.back(), *point, "level" + std::to_string(i)));
  }
  const auto leaf = chain.back();
  EXPECT_EQ(leaf->readable_lsn(), timeline_->last_record_lsn());
  EXPECT_FALSE(leaf->has_inherited_data());
  EXPECT_EQ(leaf->start_ingest().error().code, ErrorCode::kUnavailable);
  EXPECT_NE(leaf->ingest_error(), "");
  bool reached = false;
  leaf->when_readable(ahead, Clock::now() + std::chrono::hours(1),
                      [&](Status status) { reached = status.has_value(); });
  EXPECT_FALSE(reached);
  EXPECT_EQ(ingest(next), ahead);
  EXPECT_TRUE(reached);
  EXPECT_TRUE(leaf->has_inherited_data());
  EXPECT_EQ(leaf->readable_lsn(), ahead);
}

TEST_F(Branches, ARequestedPositionIsStoredAcrossRestarts) {
  ingest(commit(1001));
  const RecordBuilder next = full_page(kRel, 0, 7);
  const Lsn middle = next_start_ + ((next.build(last_start_).size() + 7) & ~size_t{7});
  const auto child = branch(timeline_, *timeline_->branch_point(middle, Timeline::Rounding::kExact), "child");
  ingest(next);
  for (int i = 0; i < 20; ++i) ingest(full_page(kRel, 0, 9));
  // The ancestor must have written the WalPosition at the branch point to its store, not only kept it in memory.
  const auto stored = timeline_->store()->reader().get_latest(layer::Key::wal_position(), middle);
  ASSERT_TRUE(stored.has_value() && stored->has_value());
  EXPECT_EQ((*stored)->lsn, middle);
}

TEST_F(Branches, WritesStayApartBothWays) {
  ingest(full_page(kRel, 0, 1));
  const Lsn at = ingest(commit(1001));
  const auto child = branch(timeline_, *timeline_->branch_point(at, Timeline::Rounding::kExact), "child");
  ASSERT_TRUE(child->start_ingest().has_value());
  const Lsn parents_start = next_start_, parents_last = last_start_;

  const std::shared_ptr<Timeline> root = timeline_;
  timeline_ = child;
  const Lsn dropped = ingest(commit_that_drops(1002, kRel));
  EXPECT_EQ(nblocks(kRel, dropped), std::nullopt);
  timeline_ = root;
  next_start_ = parents_start;
  last_start_ = parents_last;
  const Lsn written = ingest(full_page(kRel, 0, 2));
  EXPECT_EQ(fill_of(kRel, 0, written), 2);
  timeline_ = child;
  EXPECT_EQ(nblocks(kRel, dropped), std::nullopt);
  EXPECT_EQ(fill_of(kRel, 0, at), 1);
}

TEST_F(Branches, AfterACrashABranchWithAStateWaitsForItsAncestor) {
  ingest(full_page(kRel, 0, 1));
  ASSERT_TRUE(timeline_->checkpoint().has_value());
  const Lsn durable = timeline_->last_record_lsn();
  const Lsn before_start = last_start_, before_next = next_start_;
  const std::vector<RecordBuilder> lost = {full_page(kRel, 1, 2), full_page(kRel, 2, 3), commit(1001)};
  Lsn point;
  for (const RecordBuilder& record : lost) point = ingest(record);

  std::shared_ptr<Timeline> root = timeline_;
  std::shared_ptr<Timeline> child = branch(root, *root->branch_point(point, Timeline::Rounding::kExact), "child");
  ASSERT_TRUE(child->start_ingest().has_value());
  timeline_ = child;
  ingest(commit(1002));
  ASSERT_TRUE(child->checkpoint().has_value());
  const Lsn childs_end = child->last_record_lsn();
  const RecordBuilder childs_next = full_page(kRel, 3, 4);
  const Lsn childs_start = last_start_, childs_next_start = next_start_;

  // Simulate a crash. Each timeline restarts at its last flush.
  const TenantTimelineId child_id = child->id();
  timeline_.reset();
  child.reset();
  root.reset();
  const auto open = [&](const char* name, const std::shared_ptr<Timeline>& ancestor, const TenantTimelineId& id) {
    auto store = layer::TimelineStore::open(
        dir_ / name,
        [&](const TimelineId&) -> Result<std::shared_ptr<layer::TimelineStore>> { return ancestor->store(); });
    return *Timeline::attach(id, *store, ancestor, options());
  };
  root = open("root", nullptr, root_id_);
  child = open("child", root, child_id);
  EXPECT_EQ(root->last_record_lsn(), durable);
  EXPECT_EQ(child->last_record_lsn(), childs_end);
  EXPECT_FALSE(child->has_inherited_data());
  EXPECT_EQ(child->readable_lsn(), durable);
  EXPECT_EQ(child->start_ingest().error().code, ErrorCode::kUnavailable);
  EXPECT_NE(child->ingest_error(), "");
  EXPECT_EQ(child->branch_point(point, Timeline::Rounding::kDown).error().code, ErrorCode::kUnavailable);
  EXPECT_EQ(child->branch_point(childs_end, Timeline::Rounding::kExact)->lsn, childs_end)
      << "branching at the child's own last LSN must not need the ancestor";
  const auto grandchild =
      branch(child, Timeline::BranchPoint{childs_end, child->start_point(childs_end).value()}, "grandchild");
  EXPECT_EQ(grandchild->start_ingest().error().code, ErrorCode::kUnavailable)
      << "the grandchild must wait for its grandparent too";
  bool reached = false;
  grandchild->when_readable(childs_end, Clock::now() + std::chrono::seconds(60),
                            [&](Status status) { reached = status.has_value(); });
  EXPECT_FALSE(reached);

  timeline_ = root;
  ASSERT_TRUE(root->start_ingest().has_value());
  last_start_ = before_start;
  next_start_ = before_next;
  for (const RecordBuilder& record : lost) ingest(record);
  EXPECT_TRUE(reached);
  EXPECT_EQ(child->ingest_error(), "");
  EXPECT_EQ(*child->start_ingest(), childs_end);
  timeline_ = child;
  last_start_ = childs_start;
  next_start_ = childs_next_start;
  const Lsn end = ingest(childs_next);
  EXPECT_EQ(nblocks(kRel, end), 4u);
  EXPECT_EQ(fill_of(kRel, 1, end), 2);
  EXPECT_EQ(fill_of(kRel, 2, end), 3);
}

TEST_F(Branches, APositionAfterAPageHeaderIsTheEndOfThePreviousRecord) {
  // Add records until one ends exactly at the end of a WAL page.
  ingest(commit(1001));
  while (pg::wal_page_offset(next_start_) != 0) {
    const size_t left = pg::kWalPageSize - pg::wal_page_offset(next_start_);
    const size_t size = left >= 512 ? 256 : left;
    ingest(RecordBuilder(pg::Rmgr::kXlog, 0x20).main(Bytes(size - pg::kWalRecordHeader - 5, std::byte{1})));
  }
  const Lsn end = timeline_->last_record_lsn();
  const Lsn named = pg::wal_record_start_after(end);
  ASSERT_NE(named, end);
  EXPECT_EQ(timeline_->branch_point(named, Timeline::Rounding::kExact)->lsn, end);
  EXPECT_TRUE(timeline_->branch_point(named, Timeline::Rounding::kDown).has_value());
  EXPECT_EQ(timeline_->start_point(named)->lsn, end);
  bool reached = false;
  timeline_->when_readable(named, Clock::now(), [&](Status status) { reached = status.has_value(); });
  EXPECT_TRUE(reached);
  EXPECT_EQ(timeline_->branch_point(named + 8, Timeline::Rounding::kDown).error().code, ErrorCode::kLsnInFuture);
}

class FullDisk : public TestTimeline {
 protected:
  void SetUp() override {
    store_options_.disk = disk_;
    store_options_.max_frozen_layers = 1;
    TestTimeline::SetUp();
  }
  const std::shared_ptr<layer::FaultDisk> disk_ = std::make_shared<layer::FaultDisk>(0);
};

TEST_F(FullDisk, AThreadWaitingForSpaceHoldsNoLockThatRequestsNeed) {
  disk_->set_full(true);
  ingest(full_page(kRel, 0, 1));
  EXPECT_EQ(timeline_->checkpoint().error().code, ErrorCode::kNoSpace);
  ingest(full_page(kRel, 1, 1));
  ASSERT_TRUE(timeline_->store()->writer().freeze_would_wait());
  // The ingest thread blocks, because the open layer is due for freezing and the disk is full.
  const auto late = Clock::now() + std::chrono::hours(1);
  auto freezing = std::async(std::launch::async, [&] { return timeline_->freeze_if_due(late); });
  // None of these requests may wait for the disk.
  auto pending_call = std::async(std::launch::async, [&] {
    EXPECT_EQ(timeline_->checkpoint().error().code, ErrorCode::kNoSpace);
    EXPECT_TRUE(timeline_->check_history({}, kStart).has_value());
    EXPECT_TRUE(timeline_->announce_history({}).has_value());
    timeline_->run_maintenance(Clock::now());
    EXPECT_TRUE(timeline_->start_ingest().has_value());
  });
  EXPECT_EQ(pending_call.wait_for(std::chrono::seconds(120)), std::future_status::ready);
  EXPECT_EQ(freezing.wait_for(std::chrono::seconds(0)), std::future_status::timeout);
  disk_->set_full(false);
  EXPECT_TRUE(freezing.get().has_value());
  pending_call.get();
  EXPECT_TRUE(timeline_->checkpoint().has_value());
  EXPECT_EQ(timeline_->disk_consistent_lsn(), timeline_->last_record_lsn());
}

// A fixture without a block cache, so that every layer read goes to the disk.
class ColdDisk : public TestTimeline {
 protected:
  void SetUp() override {
    store_options_.disk = disk_;
    store_options_.block_cache = std::make_shared<layer::BlockCache>(0);
    TestTimeline::SetUp();
  }
  const std::shared_ptr<layer::FaultDisk> disk_ = std::make_shared<layer::FaultDisk>(0);
};

TEST_F(ColdDisk, ABranchAtTheEndOfTheRecordThatIsBeingIngestedCanStart) {
  ingest(full_page(kRel, 0, 1));
  restart();
  ingest(commit(1001));
  const RecordBuilder next = full_page(kRel, 0, 2);  // Ingesting it reads the relation size from disk.
  const Lsn end = next_start_ + ((next.build(last_start_).size() + 7) & ~size_t{7});
  std::promise<void> begun, go_on;
  disk_->before_read([&, first = std::make_shared<std::atomic<bool>>(true)]() -> Status {
    if (!first->exchange(false)) return {};
    begun.set_value();
    go_on.get_future().wait();
    return {};
  });
  auto ingesting = std::async(std::launch::async, [&] { return ingest(next); });
  ASSERT_EQ(begun.get_future().wait_for(std::chrono::seconds(60)), std::future_status::ready);
  auto pending_call =
      std::async(std::launch::async, [&] { return timeline_->branch_point(end, Timeline::Rounding::kExact); });
  pending_call.wait_for(std::chrono::milliseconds(200));  // branch_point() either returns or waits for the record.
  go_on.set_value();
  ASSERT_EQ(ingesting.get(), end);
  const auto point = pending_call.get();
  ASSERT_TRUE(point.has_value()) << point.error().message;
  EXPECT_EQ(point->lsn, end);
  ingest(full_page(kRel, 0, 3));
  const auto child = branch(timeline_, *point, "child");
  const auto start = child->start_point(child->start_lsn());
  EXPECT_TRUE(start.has_value()) << start.error().message;
}

TEST(LruMap, TheLeastRecentlyUsedGoFirst) {
  LruMap<int, int> map;
  for (int i = 0; i < 10; ++i) map.at(i) = i;
  ASSERT_NE(map.find(0), nullptr);
  map.at(1) = 11;
  map.trim(3);
  EXPECT_EQ(map.size(), 3u);
  EXPECT_EQ(map.find(8), nullptr);
  ASSERT_NE(map.find(9), nullptr);
  EXPECT_EQ(*map.find(0), 0);
  EXPECT_EQ(*map.find(1), 11);
  map.erase(0);
  EXPECT_EQ(map.find(0), nullptr);
}

TEST(LsnWaiters, EachCallbackRunsOnce) {
  LsnWaiters waiters(Lsn(10));
  int ready = 0, late = 0, closed = 0;
  const auto far = Clock::now() + std::chrono::hours(1);
  waiters.add(Lsn(10), far, [&](Status status) { ready += status.has_value(); });
  EXPECT_EQ(ready, 1);
  waiters.add(Lsn(20), far, [&](Status status) { ready += status.has_value(); });
  waiters.add(Lsn(30), Clock::now(),
              [&](Status status) { late += !status && status.error().code == ErrorCode::kTimeout; });
  waiters.add(Lsn(40), far, [&](Status status) { closed += !status && status.error().code == ErrorCode::kCanceled; });
  EXPECT_EQ(waiters.max_awaited_lsn(), Lsn(40));
  waiters.advance(Lsn(25));
  EXPECT_EQ(ready, 2);
  waiters.expire(Clock::now() + std::chrono::seconds(1), "");
  EXPECT_EQ(late, 1);
  waiters.close();
  EXPECT_EQ(closed, 1);
  EXPECT_FALSE(waiters.max_awaited_lsn().is_valid());
  waiters.advance(Lsn(100));
  EXPECT_EQ(ready + late + closed, 4);
}

TEST(WalSources, TheSourceWithMostWalIsChosenAndAFailedOneBacksOff) {
  const HostPort a{"127.0.0.1", 1}, b{"127.0.0.1", 2};
  const auto now = Clock::now();
  WalSources sources;
  EXPECT_FALSE(sources.choose(Lsn(10), now).has_value());
  sources.on_progress(a, Lsn(20));
  sources.on_progress(b, Lsn(30));
  EXPECT_EQ(sources.choose(Lsn(10), now), b);
  EXPECT_FALSE(sources.choose(Lsn(30), now).has_value()) << "no source may be chosen when none has newer WAL";
  sources.on_failure(b, now);
  EXPECT_EQ(sources.choose(Lsn(10), now), a);
  EXPECT_EQ(sources.choose(Lsn(10), now + WalSources::kMinBackoff), b);
  sources.on_hint(a, Lsn(50), now);
  EXPECT_EQ(sources.choose(Lsn(40), now), a)
      << "the source must be chosen, because a compute reported that it has the WAL";
  for (int i = 0; i < 20; ++i) sources.on_failure(a, now);
  EXPECT_LE(*sources.next_change(now), now + WalSources::kMaxBackoff);
}

TEST(WalSources, WhenReadersWaitEverySourceIsTriedWithoutBrokerUpdates) {
  const HostPort a{"127.0.0.1", 1}, b{"127.0.0.1", 2};
  const auto now = Clock::now();
  WalSources sources;
  sources.on_progress(a, Lsn(30));
  sources.on_progress(b, Lsn(30));
  EXPECT_FALSE(sources.choose(Lsn(30), now, Lsn(30)).has_value())
      << "no source may be chosen when the awaited LSN is already ingested";
  EXPECT_EQ(sources.choose(Lsn(30), now, Lsn(31)), a);
  sources.on_failure(a, now);
  EXPECT_EQ(sources.choose(Lsn(30), now, Lsn(31)), b);
  sources.on_failure(b, now + WalSources::kMinBackoff / 2);
  EXPECT_FALSE(sources.choose(Lsn(30), now, Lsn(31)).has_value())
      << "no source may be chosen while both are backing off";
  EXPECT_EQ(sources.choose(Lsn(30), now + 2 * WalSources::kMinBackoff, Lsn(31)), a);
}

TEST(WalSources, AStalledStreamIsLeftForASourceWithMoreWal) {
  const HostPort a{"127.0.0.1", 1}, b{"127.0.0.1", 2};
  const auto now = Clock::now();
  WalSources sources;
  sources.on_progress(a, Lsn(100));
  sources.on_progress(b, Lsn(100));
  EXPECT_FALSE(sources.abandon_if_stalled(a, Lsn(100), now))
      << "the stream must continue, because no other source has more WAL";
  sources.on_progress(b, Lsn(101));
  EXPECT_TRUE(sources.abandon_if_stalled(a, Lsn(100), now));
  EXPECT_EQ(sources.choose(Lsn(100), now), b);
}

TEST(WalSources, TheReportedPositionOfAStalledSourceIsDiscarded) {
  const HostPort a{"127.0.0.1", 1}, b{"127.0.0.1", 2};
  const auto now = Clock::now();
  WalSources sources;
  sources.on_hint(a, Lsn(200), now);
  sources.on_hint(b, Lsn(200), now);
  EXPECT_EQ(sources.choose(Lsn(100), now), a);
  EXPECT_TRUE(sources.abandon_if_stalled(a, Lsn(100), now));
  EXPECT_EQ(sources.choose(Lsn(100), now), b);
  EXPECT_EQ(sources.choose(Lsn(100), now + WalSources::kMinBackoff), b)
      << "the stalled source must not be preferred even after its backoff ends";
}

TEST(HotPages, ABusyPageIsDueInTimeAmongMoreThanAreCounted) {
  HotPages pages;
  const auto is_due = [&](uint32_t blkno) {
    const layer::Put put{layer::Key::rel_block(kRel, blkno), layer::ValueKind::kRecord, false, {}};
    return !pages.count_puts({&put, 1}).empty();
  };
  for (uint32_t record = 1, other = 1; record <= 2 * HotPages::kMaxChainLength; ++record) {
    ASSERT_EQ(is_due(0), record % HotPages::kMaxChainLength == 0) << record;
    for (int i = 0; i < 600; ++i) ASSERT_FALSE(is_due(other++));
  }
}

using Batches = TestTimeline;

TEST_F(Batches, ARequestedPositionIsStoredAndRecordsBeforeAnErrorRemain) {
  HandMadeWal wal{kStart, last_start_};
  std::vector<Lsn> ends;
  for (uint32_t i = 0; i < 100; ++i) ends.push_back(wal.add(smgr_create({1663, 5, 20'000 + i, pg::Fork::kMain})));
  wal.last_record_start = kStart;
  wal.add(commit(1001));  // This record's xl_prev is wrong, so decoding fails here.
  timeline_->request_position(ends[70]);
  bool was_woken = false;
  timeline_->when_readable(ends.back(), Clock::time_point::max(),
                           [&](Status waited) { was_woken = waited.has_value(); });
  pg::WalStreamDecoder decoder(kStart, 15);
  decoder.feed(wal.bytes);
  EXPECT_EQ(timeline_->ingest_all(decoder).error().code, ErrorCode::kCorrupt);
  EXPECT_EQ(timeline_->last_record_lsn(), ends.back());
  EXPECT_TRUE(was_woken);
  EXPECT_TRUE(timeline_->start_point(ends[71]).has_value());
  restart();
  EXPECT_TRUE(timeline_->start_point(ends[70]).has_value());
  EXPECT_FALSE(timeline_->start_point(ends[71]).has_value());
}

}  // namespace
}  // namespace helium::pageserver
