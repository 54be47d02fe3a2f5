// Goal: reads access little data, and the version cache never returns a result that differs from the layers. Randomized
// tests of this are in store_random_test.cc and model/.
// Method: the tests count disk reads and visited files, and construct by hand each case in which a cache entry could
// become wrong.

#include <gtest/gtest.h>

#include <fstream>

#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/layer/format/layer_header.h"
#include "pageserver/layer/read_tier.h"
#include "pageserver/layer/testing/test_support.h"
#include "pageserver/layer/files/version_cache.h"

namespace helium::layer {
namespace {

class StoreRead : public ::testing::Test {
 protected:
  void SetUp() override {
    options_.scheduler = nullptr;
    options_.disk = disk_;
    disk_->before_read([this] { return ++disk_reads_, Status(); });
    root_ = create(nullptr, 100);
  }
  std::shared_ptr<TimelineStore> create(std::shared_ptr<TimelineStore> ancestor, uint64_t lsn) {
    ++stores_;
    return *TimelineStore::create(dir_.path() / std::to_string(stores_),
                                  {TimelineId{{stores_}}, Lsn(lsn), std::move(ancestor), Lsn(lsn), {}, options_});
  }
  Status write(TimelineStore& store, uint64_t lsn, std::string_view value) const {
    const Put put{key_, value.empty() ? ValueKind::kTombstone : ValueKind::kData, true, as_bytes(value)};
    return store.writer().write(Lsn(lsn), {&put, 1});
  }
  std::string read(const TimelineStore& store, uint64_t lsn) const {
    const auto latest = store.reader().get_latest(key_, Lsn(lsn)).value();
    return latest ? std::string(as_text(latest->bytes)) : "";
  }
  static void flush(TimelineStore& store, uint64_t lsn) {
    ASSERT_TRUE(store.writer().freeze(Lsn(lsn), {}) && store.writer().flush_and_wait());
  }
  // Writes 30 pages into one layer file, where each of the file's data blocks holds three of them. Returns a query for
  // each page.
  std::vector<BlockQuery> write_pages() {
    std::vector<BlockQuery> blocks;
    for (uint32_t blkno = 0; blkno < 30; ++blkno) {
      const Bytes page(kPageBytes, std::byte(blkno));
      const Put put{Key::rel_block(test_rel(1), blkno), ValueKind::kImage, true, page};
      EXPECT_TRUE(root_->writer().write(Lsn(110), {&put, 1}));
      blocks.push_back({put.key, Lsn()});
    }
    flush(*root_, 110);
    return blocks;
  }

  const TemporaryDir dir_;
  const Key key_ = Key::rel_size(test_rel(1));
  const std::shared_ptr<FaultDisk> disk_ = std::make_shared<FaultDisk>(0);
  const TestInterpreter interpreter_{nullptr};
  StoreOptions options_ = StoreOptions::defaults();
  uint8_t stores_ = 0;
  int disk_reads_ = 0;
  std::shared_ptr<TimelineStore> root_;
};

TEST_F(StoreRead, AdjacentBlocksNeedOneDiskRead) {
  const auto histories = *root_->reader().get_blocks(write_pages(), Lsn(110));
  for (size_t i = 0; i < 30; ++i) EXPECT_EQ(histories.at(i).versions->at(0).bytes.view().back(), std::byte(i));
  EXPECT_EQ(disk_reads_, 4) << "the header, the filter, the index and the data must take one disk read each";
}

TEST_F(StoreRead, AfterCompactionTheRecordsOfAPageAreInOneBlock) {
  const Bytes record(160);
  for (uint32_t row = 0; row < 20 * 50; ++row) {
    const Put put{Key::rel_block(test_rel(1), row / 50), ValueKind::kRecord, row % 50 == 0, record};
    ASSERT_TRUE(root_->writer().write(Lsn(110 + row), {&put, 1}));
  }
  flush(*root_, 2000);
  root_->set_interpreter(&interpreter_);
  ASSERT_TRUE(root_->compactor().run_job({Lsn::max()}).value());
  for (uint32_t blkno = 0; blkno < 20; blkno += 3) {
    disk_reads_ = 0;
    EXPECT_EQ(root_->reader().get_versions(Key::rel_block(test_rel(1), blkno), Lsn(2000))->size(), 50u);
    EXPECT_TRUE(blkno == 0 || disk_reads_ == 1) << blkno;
  }
}

TEST_F(StoreRead, OfAScanOnlyTheLastBlockStaysInTheCache) {
  auto blocks = write_pages();
  for (BlockQuery& block : blocks) block.is_sequential_scan = true;
  const auto histories = *root_->reader().get_blocks(blocks, Lsn(110));
  for (size_t i = 0; i < 30; ++i) EXPECT_EQ(histories.at(i).versions->at(0).bytes.view().back(), std::byte(i));
  ASSERT_TRUE(root_->reader().get_blocks({&blocks.back(), 1}, Lsn(110)));
  EXPECT_EQ(disk_reads_, 4);
  ASSERT_TRUE(root_->reader().get_blocks({&blocks.front(), 1}, Lsn(110)));
  EXPECT_EQ(disk_reads_, 5);
}

TEST_F(StoreRead, TheVersionsOfOnePageDoNotFillTheBlockCache) {
  options_.block_cache = std::make_shared<BlockCache>(64 << 20);
  const auto store = create(nullptr, 100);
  const Key page = Key::rel_block(test_rel(1), 0);
  const Bytes record(8000);
  for (uint64_t lsn = 101; lsn <= 1100; ++lsn) {
    const Put put{page, ValueKind::kRecord, false, record};
    ASSERT_TRUE(store->writer().write(Lsn(lsn), {&put, 1}));
  }
  const Put next_page{page.next(), ValueKind::kRecord, true, record};
  ASSERT_TRUE(store->writer().write(Lsn(1101), {&next_page, 1}));
  flush(*store, 1101);

  uint64_t last_lsn = 100;
  ASSERT_TRUE(store->reader().for_each_version(page, Lsn(), Lsn(1101), [&](const Version& version) {
    EXPECT_EQ(version.lsn, Lsn(++last_lsn));
    return Status();
  }));
  EXPECT_EQ(last_lsn, 1100u);
  EXPECT_LT(options_.block_cache->stats().bytes, 1u << 20);

  std::vector<Lsn> newest;
  ASSERT_TRUE(store->reader().scan_latest(KeyRange::all(), Lsn(1101), [&](const Key&, const Version& version) {
    newest.push_back(version.lsn);
    return true;
  }));
  EXPECT_EQ(newest, (std::vector{Lsn(1100), Lsn(1101)}));
  EXPECT_LT(options_.block_cache->stats().bytes, 2u << 20);
}

TEST_F(StoreRead, DamageInACoalescedReadAffectsOnlyItsBlock) {
  const auto blocks = write_pages();
  std::fstream(std::filesystem::directory_iterator(dir_.path() / "1/layers")->path()).seekp(kLayerHeaderSize + 20)
      << "damage";
  const auto histories = *root_->reader().get_blocks(blocks, Lsn(110));
  for (size_t i = 0; i < 30; ++i) EXPECT_EQ(histories.at(i).versions.has_value(), i >= 3) << i;
}

TEST_F(StoreRead, AReadTierLimitPreventsDiskReads) {
  const auto blocks = write_pages();
  for (const ReadTier tier : {ReadTier::kMemory, ReadTier::kDisk, ReadTier::kMemory}) {
    const bool is_too_far = disk_reads_ == 0 && tier == ReadTier::kMemory;
    ReadTierLimit limit(tier);
    EXPECT_NE(root_->reader().get_blocks(blocks, Lsn(110)).has_value(), is_too_far);
    EXPECT_EQ(limit.was_exceeded(), is_too_far);
    EXPECT_EQ(disk_reads_ == 0, is_too_far);
  }
}

TEST_F(StoreRead, ASecondReadVisitsNoFileAndNoAncestor) {
  const auto blocks = write_pages();
  const auto leaf = create(create(root_, 110), 110);
  const auto first = *leaf->reader().get_blocks(blocks, Lsn(110));
  for (const BlockHistory& history : first) leaf->reader().cache_page(history, SharedBytes::copy_of(as_bytes("page")));
  const Put record{blocks[0].key, ValueKind::kRecord, false, as_bytes("record")};
  ASSERT_TRUE(leaf->writer().write(Lsn(120), {&record, 1}));
  const auto second = *leaf->reader().get_blocks(blocks, Lsn(120));
  EXPECT_EQ(as_text(second[0].versions->at(0).bytes), "record");
  EXPECT_EQ(as_text(second[0].versions->at(1).bytes), "page");
  EXPECT_EQ(options_.counters->reads_by_files[1], 30u);
  EXPECT_EQ(options_.counters->reads_by_files[0], 30u);
  const BlockQuery above_floor{blocks[1].key, Lsn(110)};
  EXPECT_TRUE(leaf->reader().get_blocks({&above_floor, 1}, Lsn(120))->at(0).versions->empty());
}

TEST_F(StoreRead, EmptyAncestorsDoNotCountTowardsDeepReads) {
  const auto blocks = write_pages();
  ASSERT_TRUE(write(*root_, 120, "the root's"));
  const auto between = create(create(root_, 120), 120);
  ASSERT_TRUE(write(*between, 130, "in between"));
  std::shared_ptr<TimelineStore> leaf = between;
  for (int depth = 0; depth < 64; ++depth) {
    leaf = create(leaf, 130);
    ASSERT_TRUE(write(*leaf, 140, "later"));
  }
  EXPECT_EQ(read(*leaf, 130), "in between");
  EXPECT_EQ(read(*leaf, 125), "the root's");
  EXPECT_EQ(read(*create(leaf, 125), 125), "the root's")
      << "a branch must read the root's value if its branch point is in history that its parent inherited";
  for (int pass = 0; pass < 40; ++pass)
    ASSERT_EQ(leaf->reader().get_blocks(blocks, Lsn(140))->at(0).versions->size(), 1u);
  const TestInterpreter zeros([](const Key&, Lsn) { return Bytes(kPageBytes); });
  leaf->set_interpreter(&zeros);
  EXPECT_EQ(leaf->compactor().run_job({}), false)
      << "no compaction job may run, because empty ancestors do not justify an image layer";
}

TEST_F(StoreRead, ForksOfABranchThatOnlyReadShareItsImages) {
  const auto blocks = write_pages();
  std::shared_ptr<TimelineStore> deep = root_;
  for (uint64_t lsn = 110; lsn < 174; ++lsn) deep = create(deep, lsn);
  const TestInterpreter zeros([](const Key&, Lsn) { return Bytes(kPageBytes); });
  const auto earns_images = [&](TimelineStore& store) {
    for (int pass = 0; pass < 40; ++pass) EXPECT_TRUE(store.reader().get_blocks(blocks, Lsn(173)));
    store.set_interpreter(&zeros);
    int jobs = 0;
    while (store.compactor().run_job({}).value()) ++jobs;
    return jobs > 0;
  };
  EXPECT_TRUE(earns_images(*deep));
  EXPECT_FALSE(earns_images(*create(create(deep, 173), 173)));
}

TEST_F(StoreRead, AReadAheadOfTheWriterHidesNothing) {
  EXPECT_EQ(read(*root_, 999), "");
  for (const char* value : {"first", "in its place"}) {
    ASSERT_TRUE(write(*root_, 110, value));
    EXPECT_EQ(read(*root_, 999), value);
  }
  root_->writer().settle(Lsn(110));
  EXPECT_EQ(write(*root_, 110, "late").error().code, ErrorCode::kInvalid);
}

TEST_F(StoreRead, NothingIsCachedUntilTheAncestorReachesTheBranchPoint) {
  const auto leaf = create(create(root_, 200), 200);
  ASSERT_TRUE(write(*root_, 110, "old"));
  flush(*root_, 110);
  EXPECT_EQ(read(*leaf, 200), "old");
  ASSERT_TRUE(write(*root_, 200, "new"));
  EXPECT_EQ(read(*leaf, 200), "new");
}

TEST_F(StoreRead, AnImageWithoutTheTombstoneNeitherRevivesAKeyNorErasesItsPast) {
  root_->set_interpreter(&interpreter_);
  ASSERT_TRUE(write(*root_, 110, "alive") && write(*root_, 120, ""));
  EXPECT_EQ(read(*root_, 110), "alive");
  flush(*root_, 130);
  while (root_->compactor().run_job({Lsn::max(), Lsn::max()}).value()) {
  }
  EXPECT_EQ(root_->reader().get_latest(key_, Lsn(130)).value(), std::nullopt);
  EXPECT_EQ(read(*root_, 110), "alive");
  ASSERT_TRUE(root_->history().advance_gc_cutoff(Lsn(130), 0));
  EXPECT_EQ(root_->reader().get_latest(key_, Lsn(110)).error().code, ErrorCode::kLsnTooOld);
}

TEST_F(StoreRead, AnImportInvalidatesCachedReads) {
  EXPECT_EQ(read(*root_, 100), "");
  const auto import = *root_->writer().begin_import();
  ASSERT_TRUE(import->add(key_, ValueKind::kData, as_bytes("imported")) && import->finish({}));
  EXPECT_EQ(read(*root_, 100), "imported");
}

TEST(ShardedLru, IsBoundedAndLowPriorityItemsEvictNothing) {
  const auto key = [](uint32_t blkno) { return Key::rel_block(test_rel(1), blkno); };
  for (const CachePriority use : {CachePriority::kNormal, CachePriority::kLowPriority}) {
    ShardedLru<Key, uint32_t> lru(1 << 20);
    for (uint32_t i = 0; i < 5000; ++i) lru.insert(key(i), i, 1000, i < 100 ? CachePriority::kNormal : use);
    for (uint32_t i = 0; i < 100; ++i) EXPECT_EQ(lru.find(key(i)).has_value(), use == CachePriority::kLowPriority);
    lru.insert(key(4999), 7, 1000);
    EXPECT_EQ(lru.find(key(4999)), 7u);
    EXPECT_LE(lru.stats().bytes, 1u << 20);
  }
}

}  // namespace
}  // namespace helium::layer
