// Goal: WAL can make the pageserver hold only a bounded amount of memory, and produce only a bounded rate of versions.
// Method: ingest handmade records with small limits.

#include <gtest/gtest.h>
#include "common/pg/testing.h"
#include "common/pg/wal/long_record.h"
#include "pageserver/ingest/ingest_turns.h"
#include "pageserver/testing/test_timeline.h"
#include <malloc.h>

namespace helium::pageserver {
namespace {

class SmallLimits : public TestTimeline {
 protected:
  SmallLimits() {
    timeline_options_.limits.budget_bytes = 100 << 10;  // 100 files
    store_options_.account = TenantAccount::of(root_id_.tenant);
    store_options_.scheduler = nullptr;
  }
  static RecordBuilder copy_to(uint32_t dbnode) {
    return RecordBuilder(pg::Rmgr::kDbase, 0x00).main(words({dbnode, 1663, 5, 1663}));
  }
  static bool names_the_setting(const auto& result) {
    return !result && result.error().message.contains("memory-budget");
  }
  Status stream(const RecordBuilder& record) {
    pg::testing::StreamWriter writer(next_start_);
    writer.append_record(record.build(last_start_));
    pg::WalStreamDecoder decoder(next_start_, 15, pg::LongRecords::kShortened);
    for (size_t at = 0; at < writer.wal().size(); at += 1 << 17) {
      decoder.feed(ByteView(writer.wal()).subspan(at, std::min<size_t>(1 << 17, writer.wal().size() - at)));
      HELIUM_TRY(timeline_->ingest_all(decoder));
    }
    last_start_ = writer.prev();
    next_start_ = writer.end();
    return {};
  }
};

TEST_F(SmallLimits, ALongRecordIsShortenedOrRefused) {
  const Bytes padding(2 * pg::kLongRecordBytes, std::byte{1}), page(pg::kBlockSize, std::byte{7});
  ASSERT_TRUE(stream(RecordBuilder(pg::Rmgr::kLogicalMsg, 0).main(padding)));
  ASSERT_TRUE(stream(RecordBuilder(pg::Rmgr::kHeap, 0x10).image(0, kRel, 0, page).origin(3).main(padding)));
  ASSERT_TRUE(stream(copy_to(6)));
  EXPECT_EQ(fill_of({1663, 6, kRel.relnode, pg::Fork::kMain}, 0, next_start_), 7);
  EXPECT_LT(timeline_->store()->writer().open_bytes(), pg::kLongRecordBytes);
  EXPECT_TRUE(names_the_setting(stream(RecordBuilder(pg::Rmgr::kXact, 0, 1001).main(padding))));
  EXPECT_FALSE(try_ingest(RecordBuilder(pg::Rmgr::kBtree, 0).block(0, kRel, 0, false).main(padding)));
  EXPECT_EQ(timeline_->last_record_lsn(), next_start_);
}

TEST_F(SmallLimits, TooManyRelationsStopListsButNotReads) {
  for (uint32_t i = 0; i < 60; ++i) ingest(full_page({1663, 5, 16384 + i, pg::Fork::kMain}, 0, 1));
  const PageInterpreter interpreter(timeline_->reader(), [] { return true; });
  std::vector<layer::LiveBlocks> held;
  for (int i = 0; i < 100; ++i)
    if (auto live = interpreter.live_blocks(layer::KeyRange::all(), next_start_)) held.push_back(*live);
  EXPECT_EQ(held.size(), options().limits.list_bytes() / held.at(0).memory_bytes());
  held.clear();

  ingest(copy_to(6));
  EXPECT_TRUE(names_the_setting(interpreter.live_blocks(layer::KeyRange::all(), next_start_)));
  EXPECT_TRUE(names_the_setting(try_ingest(RecordBuilder(pg::Rmgr::kTblspc, 0x10).main(words({1663})))));
  EXPECT_EQ(fill_of(kRel, 0, next_start_), 1);
  EXPECT_TRUE(interpreter.live_blocks(layer::KeyRange::all(),
                                      ingest(RecordBuilder(pg::Rmgr::kDbase, 0x20).main(words({6, 1, 1663})))));
}

TEST_F(SmallLimits, ExcessVersionsPauseOnlyTheirTenant) {
  TenantAccount& account = *store_options_.account;
  ingest(full_page(kRel, 0, 1));
  ingest(commit(1001));
  const auto before = account.paused_until();
  ingest(RecordBuilder(pg::Rmgr::kHeap, 0).block(0, kRel, 1001, false));
  EXPECT_GE(account.paused_until() - before, std::chrono::milliseconds(9));

  const auto give_up = [] { return true; };
  const auto other = TenantAccount::of(random_id<TenantId>());
  charge_ingest(account, 0, 1'000'000'000);
  charge_ingest(*other, 8'000'000'000, 1'000'000'000);
  EXPECT_FALSE(wait_for_turn(LargeRecord::kLong, account, {}, give_up));
  const auto turn = wait_for_turn(LargeRecord::kLong, *other, {}, give_up);
  EXPECT_TRUE(turn && !wait_for_turn(LargeRecord::kLong, *other, {}, give_up));
  EXPECT_TRUE(timeline_->checkpoint()) << "a paused tenant must be able to flush";
}

// Each call gives up at once if it has to wait.
TEST_F(SmallLimits, APausedTenantFinishesItsLongRecordAndReturnsTheTurn) {
  pg::testing::StreamWriter writer(next_start_);
  writer.append_record(commit(1001).build(last_start_));
  pg::WalStreamDecoder decoder(next_start_, 15);
  decoder.feed(writer.wal());
  charge_ingest(*store_options_.account, 0, 1'000'000'000);
  EXPECT_FALSE(timeline_->ingest_all(decoder, nullptr, {}));
  std::shared_ptr<void> turn = std::make_shared<int>();
  EXPECT_TRUE(timeline_->ingest_all(decoder, &turn, {}));
  EXPECT_EQ(timeline_->last_record_lsn(), writer.end());
  EXPECT_FALSE(turn);
}

TEST_F(SmallLimits, AnIdleTimelineFreesItsListsWhenTheTenantHoldsMany) {
  timeline_options_.limits = {};
  store_options_.limits.remembered_items = 0;
  ingest(full_page(kRel, 0, 1));
  restart();
  TenantAccount& account = *store_options_.account;
  while (timeline_->store()->compactor().run_job({Lsn::max()}).value()) {
  }
  ASSERT_GT(account.used(Resource::kListMemoryBytes), 0u);
  auto of_other_timelines = account.reserve(Resource::kListMemoryBytes, 100 << 20, UINT64_MAX);
  EXPECT_FALSE(timeline_->store()->compactor().run_job({}).value());
  of_other_timelines.reset();
  EXPECT_EQ(account.used(Resource::kListMemoryBytes), 0u);
}

TEST_F(SmallLimits, AScanHoldsOneLargeFileAtATime) {
  constexpr size_t kFileBytes = 5 << 20;
  for (uint32_t xid = 1001; xid <= 1012; ++xid) {
    Bytes state = words({0, 0, xid});
    state.resize(xid % 2 == 0 ? kFileBytes : 100);
    ingest(RecordBuilder(pg::Rmgr::kXact, /*PREPARE*/ 0x10, xid).main(state));
    ASSERT_TRUE(xid % 2 != 0 || timeline_->checkpoint());
  }
  const auto allocated = [] { return mallinfo2().uordblks + mallinfo2().hblkhd; };
  store_options_.block_cache = std::make_shared<layer::BlockCache>(1 << 20);
  restart();
  const size_t before = allocated();
  uint32_t xid = 1000;
  const auto visit = [&](const layer::Key&, const layer::Version& file) {
    EXPECT_EQ(load<uint32_t>(file.bytes.data() + 8), ++xid);
    EXPECT_LT(allocated(), before + 2 * kFileBytes);
    return true;
  };
  ASSERT_TRUE(
      timeline_->store()->reader().scan_latest(layer::KeyRange::all_of(layer::KeyKind::kTwophase), next_start_, visit));
  EXPECT_EQ(xid, 1012u);
}

// Each record sets two words of the page and counts as 100 versions, so 120 of them need two pieces and get no image.
TEST_F(SmallLimits, ALongChainIsReplayedInPieces) {
  Bytes page(pg::kBlockSize);
  for (const size_t at : {12, 14, 16}) store(&page[at], uint16_t{24});  // pd_lower, pd_upper and pd_special
  ingest(RecordBuilder(pg::Rmgr::kXlog, 0xB0).image(0, kRel, 0, page));
  for (uint32_t i = 0; i < 120; ++i) {
    Bytes fragments = words({(1000 + 4 * i) | 4 << 16, i, 100 | 4 << 16, i});
    ingest(RecordBuilder(pg::Rmgr::kGeneric, 0)
               .block(0, kRel, 0, false, fragments)
               .main(Bytes(100 * layer::kVersionBytesMin)));
  }
  const Lsn end = ingest(copy_to(6));
  const layer::BlockQuery block{layer::Key::rel_block(kRel, 0), Lsn()};
  ASSERT_TRUE(timeline_->store()->reader().get_blocks({&block, 1}, end)->front().is_deferred);
  for (const uint32_t dbnode : {5, 6}) {
    const auto read = timeline_->reader().get_rel_page({1663, dbnode, kRel.relnode, pg::Fork::kMain}, 0, end);
    ASSERT_TRUE(read) << read.error().message;
    EXPECT_EQ(load<uint32_t>(read->data() + 100), 119u);
    for (uint32_t i = 0; i < 120; ++i) EXPECT_EQ(load<uint32_t>(read->data() + 1000 + 4 * i), i);
  }
  // The flush replaces the last record with an image.
  const Status raced = timeline_->store()->reader().for_each_version(
      block.key, Lsn(), end, [&](const layer::Version&) { return timeline_->checkpoint(); });
  EXPECT_TRUE(!raced && is_retryable(raced.error()));
}

TEST_F(SmallLimits, AllRecordsOfAFailingPageSurviveCompaction) {
  std::vector<Lsn> written{ingest(full_page(kRel, 0, 9))};
  for (int i = 1; i <= 300; ++i) {
    written.push_back(ingest(RecordBuilder(pg::Rmgr::kHeap, 0, 1001).block(0, kRel, 0, false, Bytes(50'000))));
    ASSERT_TRUE(i % 100 != 0 || timeline_->checkpoint());
  }
  layer::TimelineStore& store = *timeline_->store();
  ASSERT_TRUE(store.history().advance_gc_cutoff(next_start_, 0));
  do {
    std::vector<Lsn> read;
    ASSERT_TRUE(store.reader().for_each_version(layer::Key::rel_block(kRel, 0), Lsn(), next_start_,
                                                [&](const layer::Version& version) {
                                                  read.push_back(version.lsn);
                                                  return Status();
                                                }));
    EXPECT_TRUE(read == written);
    EXPECT_EQ(timeline_->reader().get_rel_page(kRel, 0, next_start_).error().code, ErrorCode::kRedo);
  } while (store.compactor().run_job({Lsn::max(), Lsn::max()}).value());
}

}  // namespace
}  // namespace helium::pageserver
