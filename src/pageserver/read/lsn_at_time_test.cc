// Goal: a time means the end of the last commit at or before it, also when one commit has a wrong time.
// Method: hand-made WAL, a pageserver clock that the test sets, and positions without a commit LSN.

#include "pageserver/read/lsn_at_time.h"

#include "pageserver/ingest/commit_times.h"
#include "pageserver/testing/test_timeline.h"

namespace helium::pageserver {
namespace {

class LsnAtTime : public TestTimeline {
 protected:
  static constexpr int kYear = 365 * 86'400;

  void SetUp() override {
    timeline_options_.clock = [this] { return at(clock_); };
    store_options_.clock = [this] { return at(clock_).time_since_epoch().count() / 1'000'000; };
    TestTimeline::SetUp();
  }
  static Timestamp at(int second) { return *parse_timestamp("2040-01-01 00:00:00Z") + std::chrono::seconds(second); }
  Lsn end_transaction(uint8_t op, int second) {
    ByteWriter time;
    time.u64(static_cast<uint64_t>(to_pg_time(at(second))));
    return ingest(RecordBuilder(pg::Rmgr::kXact, op, 1000).main(time.view()));
  }
  // The commit arrives at `second`. The compute's clock is off by `error`.
  Lsn commit_at(int second, int error = 0) {
    clock_ = std::max(clock_.load(), second);
    return end_transaction(0x00, second + error);
  }
  // Adds WAL that contains no commit and gets a stored WalPosition.
  Lsn other_wal() {
    for (int i = 0; i < 9; ++i) ingest(full_page(kRel, 0, 1));
    return end_transaction(0x20, clock_);
  }
  // Adds a commit with a WalPosition that has no commit LSN, and holds the highest time so far.
  Lsn short_position(std::optional<int> highest_second) {
    const Lsn lsn = ingest(commit(1000));
    const int64_t time = highest_second ? to_pg_time(at(*highest_second)) : 0;
    const Bytes value = encode(WalPosition{last_start_, 1001, 1, 0, time});
    const layer::Put put{layer::Key::wal_position(), layer::ValueKind::kData, true, value};
    EXPECT_TRUE(timeline_->store()->writer().write(lsn, {&put, 1}).has_value());
    return lsn;
  }
  void forget_all() {
    ASSERT_TRUE(timeline_->checkpoint().has_value());
    ASSERT_TRUE(timeline_->advance_gc_cutoff(timeline_->last_record_lsn(), 0).has_value());
    for (Result<bool> more = true; *more;)
      ASSERT_TRUE((more = timeline_->store()->compactor().run_job({Lsn::max(), Lsn::max()})).has_value());
  }
  // Returns an invalid LSN if the time is refused as too old.
  Lsn lsn_at(int second) const {
    const Result<Lsn> lsn = lsn_at_time(*timeline_, at(second));
    EXPECT_TRUE(lsn || lsn.error().code == ErrorCode::kLsnTooOld) << lsn.error().message;
    return lsn.value_or(Lsn());
  }

  std::atomic<int> clock_ = 0;  // The pageserver's clock, as an argument for at().
};

TEST_F(LsnAtTime, IsTheEndOfTheLastCommitAndNothingAfterIt) {
  other_wal();
  const Lsn first = commit_at(10);
  other_wal();
  restart();
  const Lsn second = commit_at(20);
  other_wal();
  EXPECT_EQ(lsn_at_time(*timeline_, Timestamp()).error().code, ErrorCode::kLsnTooOld);
  EXPECT_EQ(lsn_at(9), kStart);
  EXPECT_EQ(lsn_at(10), first);
  EXPECT_EQ(lsn_at(19), first);
  EXPECT_EQ(lsn_at(20), second);
  EXPECT_EQ(lsn_at(1000), second);
}

TEST_F(LsnAtTime, ACommitThatLeftTheWindowIsReplacedByTheStartOfTheWindow) {
  const Lsn gone = commit_at(20);
  clock_ = 23;
  const Lsn cutoff = other_wal();
  forget_all();
  commit_at(30);
  restart();
  EXPECT_EQ(lsn_at(25), cutoff);
  EXPECT_EQ(lsn_at(22), Lsn()) << "no LSN may be found, because the oldest retained LSN already includes later commits";
  EXPECT_TRUE(lsn_at_time(*timeline_, at(19)).error().message.contains("begins at 2040-01-01 00:00:20+00"));
  EXPECT_EQ(timeline_->branch_point(cutoff + 8, Timeline::Rounding::kDown)->lsn, cutoff);
  EXPECT_EQ(timeline_->branch_point(gone, Timeline::Rounding::kDown).error().code, ErrorCode::kLsnTooOld);
}

TEST_F(LsnAtTime, BeforeTheFirstCommitOfABranchItIsTheLastInheritedCommit) {
  const Lsn earlier = commit_at(10), inherited = commit_at(20);
  clock_ = 30;
  const Lsn start = other_wal();
  const auto root = timeline_;
  const auto kid = branch(root, *root->branch_point(start, Timeline::Rounding::kExact), "kid");
  timeline_ = branch(kid, *kid->branch_point(start, Timeline::Rounding::kExact), "leaf");
  ASSERT_TRUE(timeline_->start_ingest().has_value());
  const auto root_goes_on_at = std::pair(last_start_, next_start_);
  other_wal();
  const Lsn own = commit_at(40);
  EXPECT_EQ(lsn_at(19), Lsn());
  EXPECT_EQ(lsn_at(25), inherited);
  EXPECT_EQ(lsn_at(39), inherited);
  EXPECT_EQ(lsn_at(40), own);
  EXPECT_EQ(timeline_->branch_point(inherited, Timeline::Rounding::kDown)->lsn, inherited);
  EXPECT_EQ(timeline_->branch_point(earlier, Timeline::Rounding::kDown).error().code, ErrorCode::kLsnTooOld);

  const auto leaf = std::exchange(timeline_, root);
  std::tie(last_start_, next_start_) = root_goes_on_at;
  commit_at(50);
  forget_all();
  timeline_ = leaf;
  EXPECT_EQ(lsn_at(25), Lsn());
  EXPECT_EQ(lsn_at(39), start);
}

TEST_F(LsnAtTime, ASourcesTimeMeansTheLastCommittedBatchAndIsRefusedInsideOne) {
  const auto announce = [&](int64_t xid, int first, int last) {
    ByteWriter out;
    out.raw(pg::logical_message_header(wire::kSourceTimesPrefix.size() + 1, 24));
    out.raw(as_bytes(wire::kSourceTimesPrefix));
    out.u8(0);
    for (const int64_t field : {xid, at(first).time_since_epoch().count(), at(last).time_since_epoch().count()})
      out.u64(std::byteswap(field));
    ingest(RecordBuilder(pg::Rmgr::kLogicalMsg, 0).main(out.view()));
  };
  const auto find = [&](int second, Lsn end = Lsn::max()) { return lsn_at_source_time(*timeline_, at(second), end); };
  announce(1000, 0, 10);
  const Lsn copy = commit_at(100);
  announce(999, 15, 50);  // This transaction never commits.
  commit_at(101);
  announce(1000, 20, 22);
  restart();
  const Lsn second = commit_at(102);
  EXPECT_EQ(find(9).error().code, ErrorCode::kLsnTooOld);
  EXPECT_EQ(find(19).value().lsn, copy);
  EXPECT_TRUE(find(19).value().is_complete);
  EXPECT_EQ(find(21).error().code, ErrorCode::kInvalid);
  EXPECT_EQ(find(22).value().lsn, second);
  EXPECT_FALSE(find(23).value().is_complete);
  EXPECT_EQ(find(23, copy).value().lsn, copy);
  const Lsn cutoff = other_wal();
  forget_all();
  EXPECT_EQ(find(21).error().code, ErrorCode::kLsnTooOld);
  EXPECT_EQ(find(23).value().lsn, cutoff);
  announce(1000, kYear, kYear);
  commit_at(103);
  announce(1000, 200, 200);
  const Lsn last = commit_at(201);
  EXPECT_EQ(find(200).value().lsn, last);
}

// Commit i happens at second 10 * (i + 1), and one commit carries a wrong time. If the test parameter is true, ingest
// is late: the pageserver receives all commits only after the last one has happened.
class OneWrongClock : public LsnAtTime, public testing::WithParamInterface<bool> {};

TEST_P(OneWrongClock, ChangesTheMeaningOfNoOtherCommitsTime) {
  constexpr int kCommits = 9;
  const bool is_late = GetParam();
  for (const int error : {kYear, 35, -35, -kYear}) {
    for (int problem = 0; problem < kCommits; ++problem) {
      TearDown();
      clock_ = is_late ? 1000 : 0;
      SetUp();
      std::vector<Lsn> ends;
      for (int i = 0; i < kCommits; ++i) ends.push_back(commit_at(10 * (i + 1), i == problem ? error : 0));
      for (int i = 0; i < kCommits; ++i) {
        SCOPED_TRACE(testing::Message() << "commit " << problem << " is off by " << error << ", after commit " << i);
        const Lsn found = lsn_at(10 * (i + 1) + 5);
        // Skip an ambiguous case. If the last two commits are ingested late and have plausible times in reverse order,
        // the search cannot determine which of the two times is wrong.
        if (is_late && error == 35 && problem == kCommits - 2 && i == kCommits - 1) continue;
        // If the commit with the wrong time is adjacent to the requested time, the search may be unable to determine
        // whether it happened before or after that time. Both results are accepted then.
        const bool is_known = !is_late && std::abs(error) > 60;
        if (i == problem && !is_known)
          EXPECT_TRUE(found == ends[i] || found == (i > 0 ? ends[i - 1] : kStart));
        else if (i + 1 == problem && !is_known)
          EXPECT_TRUE(found == ends[i] || found == ends[problem]);
        else
          EXPECT_EQ(found, ends[i]);
      }
    }
  }
}

INSTANTIATE_TEST_SUITE_P(PromptAndLateIngest, OneWrongClock, testing::Bool());

TEST_F(LsnAtTime, ACommitFromTheFutureAtTheStartOfTheWindowRefusesNoLaterTime) {
  commit_at(10);
  const Lsn cutoff = commit_at(20, kYear);
  forget_all();
  restart();
  const Lsn later = commit_at(30);
  EXPECT_EQ(lsn_at(15), Lsn());
  EXPECT_EQ(lsn_at(25), cutoff);
  EXPECT_EQ(lsn_at(35), later);
}

TEST_F(LsnAtTime, PositionsWithoutACommitLsnAreRoundedDownToATransactionEnd) {
  clock_ = 30;
  const Lsn first = short_position(10);
  short_position(10);
  const Lsn second = short_position(20);
  short_position(20);
  restart();
  const Lsn newer = commit_at(40);
  EXPECT_EQ(lsn_at(9), kStart);
  EXPECT_EQ(lsn_at(15), first);
  EXPECT_EQ(lsn_at(39), second);
  EXPECT_EQ(lsn_at(40), newer);
}

TEST_F(LsnAtTime, LateIngestOfTwoWrongCommitsHidesNoGoodOne) {
  clock_ = 1000;
  for (const int second : {10, 20, 30}) commit_at(second);
  commit_at(40, kYear);
  commit_at(50, kYear);
  const Lsn good = commit_at(60);
  EXPECT_EQ(lsn_at(65), good);
}

TEST_F(LsnAtTime, LateIngestOfAClockThatWasSetBackChangesNoLaterTime) {
  clock_ = 1000;
  for (int second = 100; second < 108; ++second) commit_at(second);
  for (int second = 50; second < 58; ++second) commit_at(second);
  for (int second = 200; second < 400; second += 10) {
    const Lsn last = commit_at(second);
    EXPECT_EQ(lsn_at(second + 5), last) << second;
  }
}

TEST(CommitTimes, ACommitThatWaitedForTheWalBringsNoLaterCommitAlong) {
  const auto count_until = [](int until, std::vector<int> times, int arrival) {
    const auto at = [](int milliseconds) { return Timestamp(std::chrono::milliseconds(milliseconds)); };
    std::vector<TimedCommit> commits;
    for (const int time : times) commits.push_back({Lsn(commits.size() + 1), at(time), at(arrival)});
    return count_commits_until(commits, at(until));
  };
  for (const int arrival : {50, 900'000}) {
    EXPECT_EQ(count_until(25, {10, 30, 20, 40}, arrival), 1u);
    EXPECT_EQ(count_until(25, {10, 30, 20, 21, 22, 40}, arrival), 1u);
    EXPECT_EQ(count_until(35, {10, 30, 20, 21, 22, 40}, arrival), 5u);
  }
  // The commits with times 20 and 21 ms waited half a minute before they reached the WAL. The arrival time (30'005)
  // confirms the time of the commit before them (30'000), so only the first commit counts as before 25'000.
  EXPECT_EQ(count_until(25'000, {10, 30'000, 20, 21, 30'001}, 30'005), 1u);
}

TEST_F(LsnAtTime, AFutureTimeWithoutACommitLsnIsOvercome) {
  clock_ = 30;
  const Lsn first = short_position(10);
  short_position(kYear);
  const Lsn last = short_position(kYear);
  restart();
  const Lsn newer = commit_at(40);
  EXPECT_EQ(lsn_at(15), first);
  EXPECT_EQ(lsn_at(35), last);
  EXPECT_EQ(lsn_at(45), newer);
}

}  // namespace
}  // namespace helium::pageserver
