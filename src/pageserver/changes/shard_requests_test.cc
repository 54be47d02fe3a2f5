// Goal: comparisons are right when the blocks are on four shards, and fail when a shard's part is missing.
// Method: four real timelines ingest the same heap records, and a model knows where each row is.

#include <random>

#include "pageserver/changes/changed_blocks.h"
#include "pageserver/changes/same_rows.h"
#include "pageserver/testing/test_timeline.h"

namespace helium::pageserver {
namespace {

class ShardedChanges : public TestTimeline {
 protected:
  static constexpr pg::Striping kStriping{4, 2};
  static constexpr uint32_t kBlocks = 64, kRows = 1500;
  using Rows = std::vector<StoredTuple>;

  void SetUp() override {
    TestTimeline::SetUp();
    for (uint32_t number = 0; number < kStriping.count; ++number) {
      const std::filesystem::path dir = dir_ / std::to_string(number);
      layer::TimelineIndex index = *create_test_root(dir, root_id_.timeline, store_options_)->index();
      index.ownership = {number, kStriping};
      std::ofstream(dir / "index", std::ios::binary) << as_text(layer::encode_timeline_index(index));
      const auto store = layer::TimelineStore::open(dir, nullptr, store_options_).value();
      ASSERT_EQ(store->ownership(), index.ownership);
      shards_.push_back(Timeline::attach(root_id_, store, nullptr, options()).value());
      ASSERT_TRUE(shards_.back()->start_ingest());
    }
    for (uint32_t row = 0; row < kRows; ++row) rows_.push_back(write(row % kBlocks, row));
    fork_lsn_ = commit_all();
    fork_rows_ = rows_;
  }
  void TearDown() override {
    shards_.clear();
    TestTimeline::TearDown();
  }

  Lsn ingest_all(const RecordBuilder& record) {
    const Bytes bytes = record.build(last_start_);
    const Lsn end = ingest(record);
    for (const auto& shard : shards_) EXPECT_TRUE(shard->ingest({last_start_, end, bytes}));
    return end;
  }
  Lsn commit_all() { return ingest_all(commit(xid_++)); }

  // Inserts a tuple with one integer column, or updates `old` to it.
  StoredTuple write(uint32_t block, uint32_t key, std::optional<Tid> old = {}) {
    const uint16_t offset = ++tuple_counts_[block];
    ByteWriter tuple, main;
    for (const uint16_t field : {1, 0, 24}) tuple.u16(field);  // xl_heap_header and the padding
    tuple.u32(key);
    if (old) main.raw(words({xid_, old->offset, 0}));
    main.u16(offset);
    if (!old) main.u8(0);
    RecordBuilder record(pg::Rmgr::kHeap, (old ? 0x20 : 0) | (offset == 1 ? 0x80 : 0), xid_);
    record.block(0, kRel, block, offset == 1, tuple.view());
    if (old && old->block != block) record.block(1, kRel, old->block, false);
    ingest_all(record.main(main.view()));
    return {kRel, {block, offset}, xid_};
  }
  void move_row(uint32_t row, uint32_t block) { rows_[row] = write(block, row, rows_[row].tid); }
  static uint32_t block_of(uint32_t shard) {
    uint32_t block = 0;
    while (kStriping.owner_of(kRel, block) != shard) ++block;
    return block;
  }

  Result<nlohmann::json> serve(uint32_t number, const nlohmann::json& request) {
    ++requests_;
    HELIUM_TRY(before_request_(number));
    if (number == slow_shard_) return nlohmann::json{{"limit", "it took too long"}};
    const auto state = [&](const char* name) {
      return TimelineState{shards_.at(number).get(), parse_lsn(request.at(name).at("lsn").get<std::string>()).value()};
    };
    return request.contains("reads") ? read_tuples_of_shard(state("a"), request)
                                     : scan_blocks_of_shard(state("a"), state("b"), request);
  }
  Result<ChangedBlocks> changes() {
    return find_changed_blocks({shards_[0].get(), fork_lsn_}, {shards_[0].get(), next_start_}, {.call_shard = call_});
  }
  // Compares tuples of the fork with tuples of the newest state.
  Result<std::string> match(const Rows& before, const Rows& after, std::vector<CopiedRows> merges = {}) {
    const ColumnsByFile columns{{kRel.relnode, {{4, 4, true}}}};
    const TuplesOfState a{{shards_[0].get(), fork_lsn_}, {}, before, columns};
    const TuplesOfState b{{shards_[0].get(), next_start_}, std::move(merges), after, columns};
    HELIUM_ASSIGN(const auto matches, match_rows(a, b, deadline_, call_));
    std::string letters;
    for (const RowMatch each : matches) letters += static_cast<char>(each);
    return letters;
  }

  std::vector<std::shared_ptr<Timeline>> shards_;
  std::map<uint32_t, uint16_t> tuple_counts_;
  uint32_t xid_ = 1000;
  Rows rows_, fork_rows_;
  Lsn fork_lsn_;
  Clock::time_point deadline_ = Clock::time_point::max();
  std::optional<uint32_t> slow_shard_;
  std::atomic<int> requests_{0};
  std::function<Status(uint32_t)> before_request_ = [](uint32_t) { return Status(); };
  const CallShard call_ = [this](uint32_t number, const nlohmann::json& request) { return serve(number, request); };
};

TEST_F(ShardedChanges, TheChangedBlocksAreThoseOfAllShardsFromTheFloorOfShardZero) {
  for (const uint32_t block : {1, 3, 5, 7}) write(block, 0);
  const uint32_t open_xid = xid_++;
  fork_lsn_ = commit_all();
  for (uint32_t block = 20; block < 28; ++block) write(block, 0);
  ingest_all(commit(open_xid));
  commit_all();
  EXPECT_EQ(changes().value().files[kRel].blocks.ranges(),
            (std::vector<BlockSet::Range>{{1, 2}, {3, 4}, {5, 6}, {7, 8}, {20, 28}}));
}

TEST_F(ShardedChanges, RowsAreFollowedAcrossShardsWithFewRequests) {
  std::mt19937 random(1);
  std::string expected(kRows, 's');
  for (int step = 0; step < 3000; ++step) {
    const uint32_t row = random() % kRows, block = random() % kBlocks;
    if (step % 10 != 0) {
      move_row(row, block);
    } else {
      rows_[row] = write(block, row);
      expected[row] = 'd';
    }
  }
  commit_all();
  for (uint32_t row = 0; row < 8; ++row) {
    rows_[row].xmin = 7;
    expected[row] = 'm';
  }
  EXPECT_EQ(match(fork_rows_, rows_).value(), expected);
  EXPECT_LT(requests_, 50);
}

TEST_F(ShardedChanges, ALongChainFetchesEachBlockOnce) {
  for (uint32_t step = 0; step < 1000; ++step) move_row(0, step % 200);
  commit_all();
  EXPECT_EQ(match({fork_rows_[0]}, {rows_[0]}).value(), "s");
  EXPECT_LT(requests_, 160);
}

TEST_F(ShardedChanges, TheKeysOfCopiedRowsAreComparedAcrossShards) {
  const StoredTuple same = write(block_of(1), 0), changed = write(block_of(1), 1);
  const CopiedRows merge{same.xmin, commit_all(), to_string(root_id_.timeline), fork_lsn_};
  const Rows after{write(block_of(0), 0, same.tid), write(block_of(2), 77, changed.tid)};
  commit_all();
  EXPECT_EQ(match({fork_rows_[0], fork_rows_[1]}, after, {merge}).value(), "sd");
}

TEST_F(ShardedChanges, AChainIntoTheExpiredHistoryOfAnotherShardProvesNothing) {
  move_row(0, block_of(0));
  move_row(0, block_of(1));
  const Lsn end = commit_all();
  ASSERT_TRUE(shards_[0]->checkpoint());
  const auto child =
      branch(shards_[0], shards_[0]->branch_point(fork_lsn_, Timeline::Rounding::kDown).value(), "child");
  ASSERT_TRUE(shards_[0]->advance_gc_cutoff(end, 0));
  ASSERT_EQ(shards_[0]->oldest_lsn(), end);
  EXPECT_EQ(match({fork_rows_[0], fork_rows_[9]}, {rows_[0], rows_[9]}).value(), "us");
}

TEST_F(ShardedChanges, PairsThatASearchHasNotReachedArePendingAndNotUnknown) {
  const Rows rows{fork_rows_[block_of(0)], fork_rows_[block_of(1)]};
  slow_shard_ = 1;
  EXPECT_EQ(match(rows, rows).value(), "sp");
  deadline_ = {};
  EXPECT_EQ(match(rows, rows).value(), "pp");
}

TEST_F(ShardedChanges, ASilentShardOrASplitIsAnError) {
  const auto expect_both_fail = [&] {
    const Result<ChangedBlocks> blocks = changes();
    EXPECT_TRUE(!blocks && blocks.error().code == ErrorCode::kUnavailable);
    const Result<std::string> rows = match(fork_rows_, rows_);
    EXPECT_TRUE(!rows && rows.error().code == ErrorCode::kUnavailable);
  };
  before_request_ = [](uint32_t number) { return number == 2 ? fail(ErrorCode::kUnavailable, "silent") : Status(); };
  expect_both_fail();
  before_request_ = [&](uint32_t number) { return number == 3 ? shards_[3]->store()->narrow({8, 2}) : Status(); };
  expect_both_fail();
}

TEST_F(ShardedChanges, ShardZeroNoticesItsOwnSplit) {
  before_request_ = [&](uint32_t) { return shards_[0]->store()->narrow({8, 2}); };
  EXPECT_FALSE(changes());
}

}  // namespace
}  // namespace helium::pageserver
