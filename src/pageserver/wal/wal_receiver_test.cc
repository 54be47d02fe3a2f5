// Goal: a timeline gets all WAL that any safekeeper has, regardless of what a stalled safekeeper reports.
// Method: two minimal in-process safekeepers, one of which stalls while the other continues.

#include "pageserver/wal/wal_receiver.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "pageserver/testing/fake_safekeeper.h"
#include "pageserver/testing/test_timeline.h"

namespace helium::pageserver {
namespace {

class Receiving : public TestTimeline {
 protected:
  void SetUp() override {
    TestTimeline::SetUp();
    if (first_->address() > second_->address()) std::swap(first_, second_);
    wal_ = {next_start_, last_start_};
    receiver_ = std::make_unique<WalReceiver>(timeline_);
  }
  void TearDown() override {
    receiver_.reset();
    TestTimeline::TearDown();
  }
  bool comes_to(Lsn lsn) {
    return eventually([&] { return timeline_->last_record_lsn() == lsn; });
  }

  void begin_with_both() {
    const Lsn common = wal_.add(commit(1001));
    for (FakeSafekeeper* each : {first_.get(), second_.get()}) {
      each->set_wal(wal_.start, wal_.bytes);
      receiver_->on_progress(each->address(), common);
    }
    ASSERT_TRUE(comes_to(common));
  }

  std::unique_ptr<FakeSafekeeper> first_ = std::make_unique<FakeSafekeeper>();  // This one is chosen in a tie.
  std::unique_ptr<FakeSafekeeper> second_ = std::make_unique<FakeSafekeeper>();
  HandMadeWal wal_;
  std::unique_ptr<WalReceiver> receiver_;
};

TEST_F(Receiving, AStalledSafekeeperIsLeftForOneWithMoreWal) {
  begin_with_both();
  ASSERT_EQ(receiver_->source(), to_string(first_->address()));

  const Lsn more = wal_.add(commit(1002));
  second_->set_wal(wal_.start, wal_.bytes);
  receiver_->on_progress(second_->address(), more);
  EXPECT_TRUE(comes_to(more)) << "the receiver did not get the WAL and is still using " << receiver_->source();
}

TEST_F(Receiving, WhileAReaderWaitsOthersAreTriedWithoutBrokerUpdates) {
  begin_with_both();

  const Lsn more = wal_.add(commit(1002));
  second_->set_wal(wal_.start, wal_.bytes);  // No broker update announces this WAL.
  timeline_->when_readable(more, Clock::now() + std::chrono::hours(1), [](Status) {});
  EXPECT_TRUE(comes_to(more)) << "the receiver did not get the WAL and is still using " << receiver_->source();
}

TEST_F(Receiving, BranchesWithoutComputesShareThreadsAndDoNotDelayAReader) {
  const Lsn end = wal_.add(commit(1001));
  for (FakeSafekeeper* each : {first_.get(), second_.get()}) each->set_wal(wal_.start, wal_.bytes);
  first_->set_silent(true);
  std::vector<std::shared_ptr<Timeline>> branches;
  std::list<WalReceiver> receivers;
  while (branches.size() < WalReceiver::kUnattendedMax + 10) {
    branches.push_back(branch(timeline_, *timeline_->branch_point(kStart, Timeline::Rounding::kExact),
                              std::to_string(branches.size())));
    receivers.emplace_back(branches.back());
  }
  for (WalReceiver& each : receivers) each.on_progress(first_->address(), end);
  timeline_->when_readable(end, Clock::now() + std::chrono::hours(1), [](Status) {});
  receiver_->on_progress(second_->address(), end);
  EXPECT_TRUE(comes_to(end));
  const auto streams = [&] { return std::ssize(receivers) - std::ranges::count(receivers, "", &WalReceiver::source); };
  EXPECT_LE(streams(), WalReceiver::kUnattendedMax);

  first_->set_silent(false);
  EXPECT_TRUE(eventually([&] {
    for (WalReceiver& each : receivers) each.poll();
    return std::ranges::count(branches, end, &Timeline::last_record_lsn) == std::ssize(branches) &&
           streams() <= WalReceiver::kUnattendedMax / 2;
  }));
}

TEST_F(Receiving, AWrongHintIsDiscarded) {
  wal_.add(commit(1001));
  first_->set_wal(wal_.start, wal_.bytes);
  const Lsn all = wal_.add(commit(1002));
  second_->set_wal(wal_.start, wal_.bytes);
  receiver_->on_hint(first_->address(), all);
  receiver_->on_hint(second_->address(), all);
  EXPECT_TRUE(comes_to(all)) << "the receiver did not get the WAL and is still using " << receiver_->source();
}

// The pageserver has WAL of term 3 from the LSN `fork` on. The safekeeper announces a history with only term 1, and
// does so only once. It merely lags while its commit_lsn is at most `fork`, and must be refused once that passes
// `fork`.
TEST_F(Receiving, ASafekeeperOfAnOlderTermIsRefusedOnceItsCommitLsnPassesTheFork) {
  const Lsn fork = wal_.add(commit(1001));
  first_->set_wal(wal_.start, wal_.bytes);
  ASSERT_TRUE(timeline_->announce_history({{1, wal_.start}, {3, fork}}).has_value());
  ASSERT_EQ(ingest(commit(1001)), fork);
  const Lsn ingested_lsn = ingest(commit(1002));
  receiver_->on_hint(first_->address(), ingested_lsn + 8);
  ASSERT_TRUE(eventually([&] { return first_->stream_requests() > 0; }));
  EXPECT_EQ(timeline_->ingest_error(), "") << "a safekeeper that only lags must not cause an ingest error";

  ASSERT_EQ(wal_.add(commit(1003)), ingested_lsn);  // The safekeeper then has no WAL to send, only keepalives.
  first_->set_wal(wal_.start, wal_.bytes);
  EXPECT_TRUE(
      eventually([&] { return timeline_->ingest_error().contains("disagrees with the pageserver's history"); }));
}

TEST(UploadReports, SafekeepersWithTheWalAreNotifiedUntilOneAcknowledges) {
  const HostPort a{"a", 1}, b{"b", 1}, behind{"c", 1};
  WalSources sources;
  sources.on_progress(a, Lsn(100), Lsn(10));
  sources.on_progress(b, Lsn(100), Lsn());
  sources.on_progress(behind, Lsn(50), Lsn());
  Clock::time_point now;
  for (const HostPort& next : {a, b, a}) {
    EXPECT_EQ(sources.choose_for_report(Lsn(100), now), next);
    sources.on_report(now);
    EXPECT_FALSE(sources.choose_for_report(Lsn(100), now));
    now += std::chrono::hours(1);
  }
  sources.on_progress(b, Lsn(100), Lsn(100));
  EXPECT_FALSE(sources.choose_for_report(Lsn(100), now));
  sources.on_progress(b, Lsn(100), Lsn(10));
  EXPECT_TRUE(sources.choose_for_report(Lsn(100), now))
      << "a safekeeper that lost the reported LSN in a crash must be notified again";
}

}  // namespace
}  // namespace helium::pageserver
