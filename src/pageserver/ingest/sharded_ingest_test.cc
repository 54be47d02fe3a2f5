// Goal: shards together have exactly the pages of an unsharded timeline, and each refuses the others' (invariant 5 of
// docs/internals/shards.md).
// Method: compare them over recorded WAL and over seeded handmade records, with splits in between.

#include <random>
#include <thread>

#include "common/pg/page/page_message.h"
#include "common/redo/testing/recorded_wal.h"
#include "pageserver/read/page_check.h"
#include "pageserver/testing/shard_comparison.h"
#include "pageserver/testing/test_timeline.h"

namespace helium::pageserver {
namespace {

class ShardedIngest : public TestTimeline {
 protected:
  static std::string error_of(const Status& status) { return status ? "" : status.error().full_text(); }

  ShardComparison& start_comparison(const std::string& root = "root", uint64_t checkpoint_distance_bytes = 4 << 20) {
    EXPECT_EQ(error_of(comparison_.emplace(dir_, 2, checkpoint_distance_bytes).start(dir_ / root)), "");
    return *comparison_;
  }
  void ingest_everywhere(const RecordBuilder& record) {
    const Bytes bytes = record.build(std::exchange(last_start_, next_start_));
    next_start_ = last_start_ + ((bytes.size() + 7) & ~size_t{7});
    ASSERT_EQ(error_of(comparison_->ingest({last_start_, next_start_, bytes})), "");
  }
  RecordBuilder page_message(const pg::RelTag& rel, uint32_t blkno, uint8_t fill) const {
    pg::PageMessage message{rel, blkno, next_start_};
    message.page.fill(std::byte{fill});
    pg::set_page_lsn(message.page, Lsn(1));
    const auto key = pg::auxiliary_key(test_control_file().mock_authentication_nonce(),
                                       std::as_bytes(std::span(root_id_.timeline.bytes)));
    return RecordBuilder(pg::Rmgr::kLogicalMsg, 0).main(pg::encode_page_message(message, key).view());
  }
  static uint32_t block_of_shard(uint32_t number) { return kTwoShards.owner_of(kRel, 0) == number ? 0 : 2; }

  // The recordings have no base, so pages that existed before them fail in the same way on both sides.
  void compare_recorded(const std::string& name, int version) {
    const Bytes wal = redo::testing::recorded_wal(fmt::format("{}_{}", name, version));
    const Lsn wal_start(load<uint64_t>(&wal.at(8)));  // xlp_pageaddr
    pg::WalStreamDecoder decoder(wal_start);
    decoder.feed(wal);
    const pg::WalRecordView first = decoder.next().value().value();
    while (decoder.next().value_or(std::nullopt)) {
    }
    const auto control = pg::ControlFile::parse(
        *real_disk()->read_all(source_path(fmt::format("tests/compat/pg{}/pg_control.bin", version))), version);
    const auto store = *layer::TimelineStore::create(dir_ / name, {root_id_.timeline, first.end_lsn, nullptr, {}, {}});
    const auto import = *store->writer().begin_import();
    ASSERT_TRUE(import->add(layer::Key::control_file(), layer::ValueKind::kData, control->encode()));
    const IngestState state{first.start_lsn, first.end_lsn, control->checkpoint(), {}};
    ASSERT_TRUE(import->finish(encode(TimelineMetadata{version, 1, state})));

    ShardComparison& comparison = start_comparison(name);
    std::vector<Lsn> ends;
    for (const uint32_t count : {1, 2, 4}) {
      ASSERT_EQ(error_of(comparison.split(count)), "");
      const uint64_t bytes = (decoder.record_end_lsn() - wal_start) * count * count / 16;
      ASSERT_EQ(error_of(comparison.ingest_wal(wal, wal_start, wal_start + bytes)), "");
      ends.push_back(comparison.lsn());
    }
    ASSERT_EQ(error_of(comparison.compact()), "");
    for (const Lsn lsn : ends) EXPECT_EQ(error_of(comparison.compare_all(lsn)), "");
    EXPECT_GT(comparison.equal_pages, 2 * comparison.unreadable_pages);
  }

  static constexpr pg::Striping kTwoShards{2, 2};
  std::optional<ShardComparison> comparison_;
};

TEST_F(ShardedIngest, RecordedWalOfTheOldestVersionGivesTheSamePages) { compare_recorded("workload", 14); }
TEST_F(ShardedIngest, LongRecordedWalOfTheNewestVersionGivesTheSamePages) { compare_recorded("workload", 19); }
TEST_F(ShardedIngest, LongRecordedWalOfAllIndexTypesGivesTheSamePages) { compare_recorded("indexes", 19); }

TEST_F(ShardedIngest, CopiesGapsTruncationsAndPageMessagesGiveTheSamePages) {
  ShardComparison& comparison = start_comparison();
  std::mt19937 random(5);
  pg::RelTag rel = kRel;
  std::vector<Lsn> history;
  for (uint8_t round = 1; round <= 52; ++round) {
    for (int i = 0; i < 5; ++i) {
      rel.relnode = kRel.relnode + random() % 3;
      const uint32_t blkno = random() % 24, choice = random() % 10;
      ingest_everywhere(choice < 1   ? smgr_truncate(rel, blkno)
                        : choice < 2 ? commit(1000 + round)
                        : choice < 4 ? page_message(with_fork(rel, pg::Fork::kFsm), 2, round)
                        : choice < 6 ? page_message(rel, blkno, round)
                                     : full_page(rel, blkno, round));
    }
    if (round == 51) ingest_everywhere(full_page(rel, 2 * RelSizes::kMaxExplicitZeros, round));
    const uint32_t source = std::exchange(rel.dbnode, 100 + round % 3);
    ingest_everywhere(
        RecordBuilder(pg::Rmgr::kDbase, 0x00).main(words({rel.dbnode, rel.spcnode, source, rel.spcnode})));
    ingest_everywhere(RecordBuilder(pg::Rmgr::kDbase, 0x20).main(words({source, 1, rel.spcnode})));
    if (round % 20 == 0) {
      ASSERT_EQ(error_of(comparison.split(round / 10)), "");
    }
    if (round % 4 == 0) {
      ASSERT_EQ(error_of(comparison.compare_all(history.emplace_back(comparison.lsn()))), "");
    }
  }
  ASSERT_EQ(error_of(comparison.compact()), "");
  for (const Lsn lsn : history) EXPECT_EQ(error_of(comparison.compare_all(lsn)), "");
  EXPECT_EQ(comparison.unreadable_pages, 0u);
  // The last shortening was at copy 46. It is not lost because some of the changed blocks are foreign.
  for (const ShardComparison::Member& shard : comparison.shards) {
    const auto size_at = [&](const pg::RelTag& fork, Lsn at) { return **shard.timeline->reader().rel_size(fork, at); };
    size_t links = 0;
    for (auto from = size_at(rel, comparison.lsn()).copied_from; from; ++links)
      from = size_at({from->spcnode, from->dbnode, rel.relnode}, from->lsn).copied_from;
    EXPECT_LT(links, 10u);
  }
}

TEST_F(ShardedIngest, ABlockThatIsGivenUpDuringARequestFailsTheRequest) {
  const Lsn at = ingest(full_page(kRel, 3, 1));
  const uint32_t blocks[] = {block_of_shard(0), block_of_shard(1)};
  const PageReader& reader = timeline_->reader();
  int pages = 0;
  for (int request = 0; request < 2; ++request) {
    const Status read = reader.get_rel_pages(kRel, **reader.rel_size(kRel, at), blocks, at, [&](uint32_t, const auto&) {
      ++pages;
      EXPECT_TRUE(timeline_->store()->narrow(kTwoShards));
    });
    EXPECT_TRUE(!read && read.error().code == ErrorCode::kUnavailable);
    EXPECT_EQ(pages, 1);
  }
}

TEST_F(ShardedIngest, NarrowingReachesTheWholeTreeAndFiltersIdleAndArchivedTimelines) {
  const Lsn at = ingest(full_page(kRel, 3, 1));
  ASSERT_TRUE(timeline_->checkpoint());
  ASSERT_TRUE(timeline_->store()->remote().archive());
  const auto child = branch(timeline_, *timeline_->branch_point(at, Timeline::Rounding::kExact), "child");
  ASSERT_TRUE(child->store()->narrow(kTwoShards));
  EXPECT_TRUE(child->store()->narrow({}));
  EXPECT_FALSE(child->store()->narrow({4, 3}));
  EXPECT_EQ(timeline_->store()->ownership().striping, kTwoShards);
  for (int i = 0; i < 6000 && timeline_->store()->stats().unfiltered_bytes > 0; ++i)
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  EXPECT_EQ(timeline_->store()->stats().unfiltered_bytes, 0u);
  std::vector<uint32_t> changed;
  EXPECT_TRUE(timeline_->store()->reader().scan_changed({layer::KeyRange::rel_blocks(kRel), kStart, at},
                                                        [&](const layer::Key& key) {
                                                          changed.push_back(key.blkno());
                                                          return Status();
                                                        }));
  EXPECT_EQ(changed, (std::vector{block_of_shard(0), block_of_shard(0) + 1}));
}

TEST_F(ShardedIngest, OwnedBlocksAreCountedExactly) {
  for (uint32_t i = 0; i < 4 * 30 * 30; ++i) {
    const pg::BlockOwnership ownership{i % 4, {4, 3}};
    const uint32_t begin = i / 4 % 30, end = begin + i / 120;
    uint64_t owned = 0;
    for (uint32_t blkno = begin; blkno < end; ++blkno) owned += ownership.owns(kRel, blkno);
    ASSERT_EQ(layer::count_owned_blocks(ownership, layer::KeyRange::rel_blocks(kRel, begin, end)), owned);
  }
}

TEST_F(ShardedIngest, AnEmptyOpenLayerIsFrozenByDistanceByAgeAndOnRequest) {
  ASSERT_TRUE(start_comparison("root", 20'000).split(2));
  Timeline& shard = *comparison_->shards[1].timeline;
  ingest_everywhere(full_page(kRel, 3, 1));
  ASSERT_TRUE(shard.checkpoint());
  const auto flushes_foreign_record = [&](std::chrono::hours later = {}) {
    ingest_everywhere(full_page(kRel, block_of_shard(0), 2));
    EXPECT_EQ(shard.store()->writer().open_bytes(), 0u);
    shard.run_maintenance(Clock::now() + later);
    return shard.store()->writer().flush_and_wait() && shard.disk_consistent_lsn() == next_start_;
  };
  for (const bool is_due : {false, false, true}) EXPECT_EQ(flushes_foreign_record(), is_due);
  EXPECT_TRUE(flushes_foreign_record(std::chrono::hours(1)));
  shard.request_flush();
  EXPECT_TRUE(flushes_foreign_record());
}

TEST_F(ShardedIngest, ABranchStartsWhereTheShardHasNoWalPosition) {
  ASSERT_TRUE(start_comparison().split(2));
  const std::shared_ptr<Timeline> shard = comparison_->shards[1].timeline;
  ingest_everywhere(full_page(kRel, block_of_shard(1), 1));
  ingest_everywhere(commit(1000));
  const auto point = std::pair(last_start_, next_start_);
  ingest_everywhere(full_page(kRel, block_of_shard(1), 2));
  const Lsn cutoff = next_start_;
  ingest_everywhere(commit(1001));
  shard->release_ingest_state();
  timeline_ = branch(shard, {point.second, std::nullopt}, "child");
  ASSERT_TRUE(shard->checkpoint() && shard->advance_gc_cutoff(cutoff, 0) && comparison_->compact());
  ASSERT_FALSE(timeline_->start_point(point.second));
  ASSERT_EQ(timeline_->start_ingest(), point.second);
  std::tie(last_start_, next_start_) = point;
  const Lsn end = ingest(full_page(kRel, block_of_shard(1) + 1, 3));
  EXPECT_EQ(fill_of(kRel, block_of_shard(1), end), 1);
  EXPECT_EQ(fill_of(kRel, block_of_shard(1) + 1, end), 3);
}

TEST_F(ShardedIngest, ThePageCheckComparesTheHeapWithTheMapOfShardZero) {
  ASSERT_TRUE(start_comparison().split(2));
  Bytes page(pg::kBlockSize);
  pg::page_init(page, 0);
  ingest_everywhere(RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, kRel, 3, page));
  page[pg::kPageHeaderSize] = std::byte{0x55};  // All four blocks are wrongly marked as all-visible.
  ingest_everywhere(RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, with_fork(kRel, pg::Fork::kVm), 0, page));
  const auto check = [&](const PageCheck::MapSource& maps) {
    PageFindings findings;
    const auto go_on = [](uint64_t, uint64_t) { return true; };
    const Status done = PageCheck(comparison_->shards[1].timeline->reader(), next_start_, go_on, maps).run(findings);
    return done ? std::optional(findings.differences) : std::nullopt;
  };
  EXPECT_EQ(check(PageCheck::maps_of(comparison_->shards[0].timeline->reader(), next_start_)), 2u);
  EXPECT_EQ(check({}), std::nullopt);
}

}  // namespace
}  // namespace helium::pageserver
