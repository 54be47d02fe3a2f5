// These are the cases that SQL cannot easily produce. tests/integration/changes has the others.

#include "pageserver/changes/changed_blocks.h"

#include "pageserver/changes/transactions.h"
#include "pageserver/testing/test_timeline.h"

namespace helium::pageserver {
namespace {

using BlockRanges = std::vector<BlockSet::Range>;

class ChangedBlocksTest : public TestTimeline {
 protected:
  TimelineState at(Lsn lsn) const { return {timeline_.get(), lsn}; }
  BlockRanges changed(Lsn a, Lsn b, const ChangedBlocksOptions& options = {}) const {
    ChangedBlocks changes = find_changed_blocks(at(a), at(b), options).value();
    EXPECT_EQ(changes.all_blocks_reason, "");
    return changes.files[kRel].blocks.ranges();
  }
};

TEST_F(ChangedBlocksTest, VersionsInMemoryAndInFilesCountOnlyBetweenTheStates) {
  ingest(full_page(kRel, 9, 1));
  const Lsn fork = ingest(commit(1000));
  ingest(full_page(kRel, 2, 2));
  restart();
  ingest(full_page(kRel, 3, 2));
  ingest(full_page(kRel, 7, 2));
  const Lsn end = ingest(commit(1001));
  ingest(full_page(kRel, 5, 3));
  EXPECT_EQ(changed(fork, end), (BlockRanges{{2, 4}, {7, 8}}));
  EXPECT_EQ(changed(end, fork), (BlockRanges{{2, 4}, {7, 8}}));
  EXPECT_EQ(changed(end, end), BlockRanges());
  EXPECT_EQ(find_changed_blocks(at(fork), at(end + 100'000)).error().code, ErrorCode::kLsnInFuture);
}

TEST_F(ChangedBlocksTest, BlocksThatAZeroRangeReplacedCount) {
  ingest(full_page(kRel, 3000, 1));
  const Lsn fork = ingest(commit(1000));
  ingest(smgr_truncate(kRel, 10));
  ingest(full_page(kRel, 3000, 2));
  const Lsn end = ingest(commit(1001));
  EXPECT_EQ(changed(fork, end), (BlockRanges{{10, 3001}}));
  EXPECT_EQ(changed(fork, end, {.planted_bug = ChangedBlocksBug::kIgnoresZeroRanges}), (BlockRanges{{3000, 3001}}));
}

TEST_F(ChangedBlocksTest, ALimitGivesMoreBlocksAndNeverFewer) {
  ingest(full_page(kRel, 500, 1));
  const Lsn fork = ingest(commit(1000));
  for (const uint32_t block : {1, 3, 5, 7, 400}) ingest(full_page(kRel, block, 2));
  const Lsn end = ingest(commit(1001));
  restart();
  EXPECT_EQ(changed(fork, end, {.max_ranges = 4}), (BlockRanges{{1, 8}, {400, 401}}));
  for (const ChangedBlocksOptions& options : {ChangedBlocksOptions{.deadline = {}}, {.max_files = 0}}) {
    const ChangedBlocks changes = find_changed_blocks(at(fork), at(end), options).value();
    EXPECT_TRUE(changes.fork && !changes.all_blocks_reason.empty());
  }
}

TEST_F(ChangedBlocksTest, AForkBetweenTwoPositionsDoesNotHideAnOpenTransaction) {
  ingest(full_page(kRel, 9, 1));
  ingest(commit(1000));
  const Lsn fork = ingest(RecordBuilder(pg::Rmgr::kXlog, 0xB0, 1001).image(0, kRel, 4, Bytes(pg::kBlockSize)));
  EXPECT_EQ(changed(fork, ingest(commit(1001))), (BlockRanges{{4, 5}}));
}

TEST_F(ChangedBlocksTest, TheForkIsOnTheTimelineThatWroteIt) {
  const Lsn first = ingest(commit(1000)), second = ingest(commit(1001));
  const auto child = branch(timeline_, timeline_->branch_point(second, Timeline::Rounding::kDown).value(), "child");
  const auto grandchild = branch(child, child->branch_point(second, Timeline::Rounding::kDown).value(), "grandchild");
  const Lsn third = ingest(commit(1002));
  EXPECT_EQ(find_fork(at(third), {grandchild.get(), second})->lsn, second);
  EXPECT_EQ(find_fork({grandchild.get(), second}, at(first))->lsn, first);
  EXPECT_EQ(find_fork({grandchild.get(), second}, {child.get(), second})->timeline, timeline_.get());
}

TEST_F(ChangedBlocksTest, XidsAreComparedAcrossAWraparound) {
  constexpr uint32_t kOpen = UINT32_MAX - 5;
  ingest(full_page(kRel, 9, 1));
  const Lsn long_ago = ingest(commit(1000));
  for (const uint32_t xid : {0x60000000u, 0xC0000000u, kOpen - 1}) ingest(commit(xid));
  ingest(full_page(kRel, 4, 2));
  const Lsn fork = ingest(commit(7));
  const Lsn end = ingest(commit(kOpen));
  EXPECT_EQ(changed(fork, end), (BlockRanges{{4, 5}}));
  EXPECT_NE(find_changed_blocks(at(long_ago), at(end))->all_blocks_reason, "");

  using Kind = TransactionOutcome::Kind;
  const TransactionOutcome late = find_transaction(at(end), kOpen).value();
  EXPECT_TRUE(late.kind == Kind::kCommitted && late.commit.lsn == end && late.before_lsn == fork);
  constexpr uint64_t kEpoch = uint64_t{1} << 32;
  for (const uint64_t xid : {uint64_t{7}, kEpoch + 7}) {
    const TransactionOutcome wrapped = find_transaction(at(end), xid).value();
    EXPECT_TRUE(wrapped.full_xid == kEpoch + 7 && wrapped.commit.lsn == fork);
  }
  EXPECT_EQ(find_transaction(at(end), 1000)->kind, Kind::kTooOld);
  EXPECT_EQ(find_transaction(at(end), kEpoch + 8)->kind, Kind::kUnknown);
  EXPECT_EQ(find_transaction(at(fork), kOpen)->kind, Kind::kInProgress);
}

}  // namespace
}  // namespace helium::pageserver
