// Goal: The cache stays within its budget, and follows each eviction rule.
// Method: As in preload_test.cc, with a second program that simulates the WAL writer. Storage has only what a test puts
// there, so a block that is wrongly evicted comes back with different contents.

#include "compute/vfs/eviction/eviction.h"

#include <fmt/format.h>

#include <future>

#include "common/pg/page/page_residue.h"
#include "compute/vfs/testing/preload_fixture.h"

namespace helium::vfs {
namespace {

// Returns a heap page with one tuple for each xmin, all with command id `cid`.
Bytes heap_page(std::initializer_list<uint32_t> xmins, uint32_t cid, uint16_t infomask = 0) {
  Bytes page(kBlockSize);
  pg::page_init(page, 0);
  pg::set_page_lsn(page, Lsn(50));
  for (uint16_t number = 1; const uint32_t xmin : xmins) {
    const auto at = static_cast<uint16_t>(kBlockSize - 32 * number);
    pg::set_page_item_id(page, number, {at, pg::ItemFlags::kNormal, 32});
    pg::set_page_lower(page, static_cast<uint16_t>(pg::kPageHeaderSize + 4 * number++));
    pg::set_page_upper(page, at);
    store(&page[at], xmin), store(&page[at + 8u], cid), store(&page[at + 20u], infomask);
  }
  return page;
}

// Returns an index page whose last eight bytes are `tail`.
Bytes index_page(uint32_t special, uint64_t tail, uint64_t lsn = 50) {
  Bytes page(kBlockSize);
  pg::page_init(page, special);
  pg::set_page_lsn(page, Lsn(lsn));
  store(&page[kBlockSize - 8], tail);
  return page;
}

class Eviction : public Preload {
 protected:
  void SetUp() override {
    Preload::SetUp();
    source_->served_lsn = UINT64_MAX;
    backend_.emplace(root_ + "/pgdata", *cache_);
    wal_writer_.emplace(root_ + "/pgdata", *cache_);
    EXPECT_EQ(wal_writer("be walwriter"), "0");
  }
  void TearDown() override {
    backend_.reset();
    wal_writer_.reset();
    Preload::TearDown();
  }
  std::string p(const std::string& command) { return (*backend_)(command); }
  std::string wal_writer(const std::string& command) { return (*wal_writer_)(command); }
  std::string open(const std::string& path) { return open_in(*backend_, path, "create"); }
  void write(const std::string& fd, uint32_t blkno, const Bytes& page) {
    std::ofstream(root_ + "/page", std::ios::binary) << as_text(page);
    EXPECT_EQ(p(fmt::format("page {} {} {}/page", fd, blkno, root_)), "8192");
  }
  void scan(const std::string& fd, int blocks) {
    for (int block = 0; block < blocks; block += 20)
      ASSERT_TRUE(p(fmt::format("read {} {} 20", fd, block)).starts_with("163840 97 98"));
  }
  static bool comes_true(const std::function<bool()>& condition) {
    for (int i = 0; i < 30'000 && !condition(); ++i) usleep(2000);
    return condition();
  }

  std::optional<Program> backend_, wal_writer_;
};

// Uses stress mode, so every evictable block is evicted.
class EvictionRules : public Eviction {
 protected:
  EvictionRules() {
    options_.stress = [](const BlockFile&, uint32_t, ByteView, ByteView) { return ""; };
  }
  // Returns the number of blocks that remain after the eviction thread has had time to run.
  uint64_t stay() {
    const uint64_t enough = cache_->metrics().samples + 5;
    EXPECT_TRUE(comes_true([&] { return cache_->metrics().samples >= enough; }));
    return cache_->metrics().present_bytes / kBlockSize;
  }
  Bytes fetched(const std::string& fd, uint32_t blkno) {
    Result<Bytes> page = fail(ErrorCode::kNotFound, "");
    EXPECT_TRUE(comes_true([&] {
      return page || (p(fmt::format("read {} {}", fd, blkno)), page = cache_->inspector().read_block(kRel, blkno));
    }));
    return page.value_or(Bytes());
  }
};

TEST_F(EvictionRules, AWrittenBlockWaitsForTransactionsAndForStorage) {
  const std::string fd = open("base/5/100");
  wal_writer("running 5");
  EXPECT_EQ(p("write " + fd + " 3 70"), "8192");
  EXPECT_EQ(p("read " + fd + " 9"), "8192 106");
  EXPECT_EQ(stay(), 1u);
  source_->served_lsn = 100;
  wal_writer("lsn 8216");  // Just after a WAL page header.
  wal_writer("running 6");
  EXPECT_EQ(stay(), 1u);
  EXPECT_EQ(wal_writer("wal"), "flushed 8192");
  source_->served_lsn = 8192;
  EXPECT_EQ(stay(), 0u);
  source_->newest_requested_lsn = 0;
  p("read " + fd + " 3");
  EXPECT_EQ(source_->newest_requested_lsn, 8192u)
      << "the page must be requested at an LSN that includes the WAL its transaction logged after the write";
}

TEST_F(EvictionRules, WriteAfterTheVerdictPreventsEvictionThoughTheWordIsUnchanged) {
  const std::string fd = open("base/5/100");
  gate_.close();
  EXPECT_EQ(p("write " + fd + " 3 70"), "8192");
  gate_.wait_for_waiter();  // The block is evictable, and its page has been requested for the comparison.
  wal_writer("running 5");
  EXPECT_EQ(p("write " + fd + " 3 71"), "8192");
  gate_.open();
  EXPECT_EQ(stay(), 1u);
  EXPECT_EQ(p("read " + fd + " 3"), "8192 71");
}

TEST_F(EvictionRules, BackgroundWriterTakesTheSampleIfTheWalWriterDoesNot) {
  wal_writer("be stuck");
  Program background_writer = program();
  background_writer("be background writer");
  EXPECT_EQ(p("write " + open("base/5/100") + " 3 70"), "8192");
  EXPECT_EQ(stay(), 0u);
}

TEST_F(EvictionRules, ALongTransactionHoldsNoPageOfGinOrGist) {
  const std::string fd = open("base/5/100");
  wal_writer("running 5");
  write(fd, 1, index_page(8, uint64_t{2} << 48));
  write(fd, 2, index_page(16, uint64_t{0xFF81} << 48));
  EXPECT_EQ(stay(), 0u);
  write(fd, 3, index_page(8, uint64_t{0xFFA0} << 48));
  EXPECT_EQ(stay(), 1u)
      << "a page of an unknown access method must stay cached, because redo may not restore all of it";
}

TEST_F(EvictionRules, APreparedTransactionHoldsNothing) {
  wal_writer("running 5");
  EXPECT_EQ(p("write " + open("base/5/100") + " 3 70"), "8192");
  EXPECT_EQ(stay(), 1u);
  wal_writer("prepared 5");
  EXPECT_EQ(stay(), 0u);
}

TEST_F(EvictionRules, InRecoveryABlockWaitsForTheEndOfTheRecord) {
  wal_writer("replay 300 200");
  write(open("base/5/100"), 0, heap_page({700}, 0));
  EXPECT_EQ(stay(), 1u);
  EXPECT_EQ(cache_->replayed_lsn(), Lsn(200));
  wal_writer("replay 400 300");
  EXPECT_EQ(stay(), 0u);
}

TEST_F(EvictionRules, BlocksNotCoveredByWalAreNotEvicted) {
  uint64_t blocks = 0;
  for (const char* path : {"base/5/100_vm", "base/5/100_fsm", "pg_xact/0000", "pg_commit_ts/0000"}) {
    EXPECT_EQ(p("write " + open(path) + " 0 70"), "8192");
    EXPECT_EQ(stay(), ++blocks) << path;
  }
  const std::string fd = open("base/5/100");
  write(fd, 0, index_page(8, 0x1717));
  write(fd, 1, index_page(8, uint64_t{pg::kBrinRevmapPageId} << 48));
  write(fd, 40, index_page(8, 0, 0));
  write(fd, 41, index_page(16, 0, 1));
  EXPECT_EQ(stay(), blocks += 4)
      << "a sequence page, a BRIN revmap page and two pages of index builds must stay cached";
  EXPECT_EQ(p("write " + fd + " 40 0"), "8192");
  EXPECT_EQ(p("write " + fd + " 7 0"), "8192");
  write(fd, 8, index_page(8, 0, 0));
  EXPECT_EQ(stay(), blocks)
      << "a cached block that is zeroed must stay cached; other zeroed blocks and stored pages without an LSN must not";
  EXPECT_EQ(p("read " + fd + " 7"), "8192 0");
  write(fd, 41, index_page(16, 0, 50));
  EXPECT_EQ(stay(), --blocks) << "the page must be evictable after the index build has WAL-logged it";
  open("base/5/200");
  EXPECT_EQ(stay(), blocks + 2) << "the blocks of an unlogged relation must stay cached";
}

TEST_F(EvictionRules, ANewFileStaysUntilStorageHasIt) {
  wal_writer("running 5");
  // File 500 simulates a copied relation, which PostgreSQL writes to WAL only when the copy is complete.
  write(open("base/5/500"), 0, heap_page({3}, 0));
  // File 600 simulates an unlogged relation, whose init fork is created after its main fork is written.
  write(open("base/5/600"), 0, heap_page({3}, 0));
  EXPECT_EQ(stay(), 2u);
  put_remote("base/5/500", 1, 'a');
  EXPECT_TRUE(comes_true([&] { return stay() <= 1; }));
  open("base/5/600_init");
  wal_writer("running");
  EXPECT_EQ(stay(), 1u);
}

TEST_F(EvictionRules, ResidueIsRestoredUntilTheTransactionEnds) {
  constexpr uint16_t kCombo = 0x20;
  Bytes ours = heap_page({700, 701}, 9, kCombo), redone = heap_page({700, 701}, 0), speculative = ours;
  pg::set_page_checksum(ours, 0), pg::set_page_checksum(redone, 0);
  store<uint16_t>(&speculative[kBlockSize - 32 + 16], 0xFFFE);
  const Bytes split = index_page(16, 0x0007'0021ull << 32);
  std::ofstream(root_ + "/remote/base/5/100", std::ios::binary)
      << as_text(redone) << as_text(index_page(16, 1ull << 32));
  const std::string fd = open("base/5/100");
  wal_writer("running 5");
  write(fd, 0, ours), write(fd, 1, split), write(fd, 2, speculative);
  for (int again = 0; again < 2; ++again) {
    EXPECT_EQ(stay(), 1u);
    EXPECT_TRUE(fetched(fd, 0) == ours);
    EXPECT_TRUE(fetched(fd, 1) == split);
  }
  wal_writer("running");
  EXPECT_EQ(stay(), 0u);
  EXPECT_EQ(cache_->metrics().residue_bytes, 0u);
  EXPECT_TRUE(fetched(fd, 0) == redone);
}

TEST(PageResidue, PagesOfOneStatementShareOneAndOldTuplesHaveNone) {
  EXPECT_EQ(pg::extract_residue(heap_page({700}, 4), 0, 700),
            pg::extract_residue(heap_page({700, 700, 700}, 4), 1, 700));
  EXPECT_TRUE(pg::extract_residue(heap_page({699}, 4), 0, 700)->empty());
  EXPECT_FALSE(pg::extract_residue(heap_page({699}, 4, 0x1000), 0, 700)->empty())
      << "an old tuple with a multixact xmax may have state that redo does not restore";
  EXPECT_TRUE(pg::extract_residue(heap_page({701}, 4, 0x0100), 0, 700)->empty())
      << "a tuple hinted as committed needs no saved state, even while an older transaction runs";
  EXPECT_FALSE(pg::extract_residue(heap_page({5}, 4), 0, UINT32_MAX)->empty())
      << "xid 5 must count as newer than UINT32_MAX, because xids wrap around";
  EXPECT_FALSE(pg::extract_residue(index_page(8, 0xF093'0001ull << 32), 1, 700))
      << "a page with BRIN_EVACUATE_PAGE must not be evictable, because the flag is not WAL-logged";
  for (const uint64_t id : {0xFF84, 0xFF90})
    EXPECT_EQ(pg::extract_residue(index_page(8, id << 48), 1, 700), pg::PageResidue())
        << "a pgvector page needs no saved state, because redo restores all of it";
}

TEST_F(Eviction, AWriteThatFailsLeavesTheBlockAsItWas) {
  const std::string fd = open("base/5/100");
  EXPECT_EQ(p("write " + fd + " 7 0"), "8192");
  for (const char* block : {" 7", " 8", " 40"}) EXPECT_EQ(p("torn " + fd + block)[0], '-');
  EXPECT_EQ(cache_->metrics().present_bytes, 0u);
  EXPECT_EQ(p("read " + fd + " 7 2"), "16384 0 105");
  EXPECT_EQ(p("size " + fd), "327680");
}

class PageMessages : public Eviction {
 protected:
  static constexpr char kShuttingDown = 3, kInProduction = 6;
  void SetUp() override {
    Eviction::SetUp();
    cache_->set_auxiliary_key({});
    set_state(kInProduction);
  }
  void set_state(char state) {
    std::ofstream(root_ + "/pgdata/global/pg_control", std::ios::binary)
        << std::string(16, 'x') << state << std::string(3, 0);
  }
};

TEST_F(PageMessages, NoneIsWrittenOnceTheShutdownCheckpointHasBegun) {
  const Bytes messages[] = {{std::byte{0xAB}}};
  EXPECT_TRUE(cache_->outbox().insert_messages(messages, {}));
  EXPECT_EQ(wal_writer("wal"), "flushed 101 21:ab");
  set_state(kShuttingDown);
  EXPECT_FALSE(cache_->outbox().insert_messages(messages, {}));
  EXPECT_EQ(wal_writer("wal"), "flushed 101");
}

TEST_F(PageMessages, NoPageIsCopiedWhileATruncationIsInProgress) {
  wal_writer("truncating 1");
  auto position = std::async(std::launch::async, [&] { return cache_->outbox().copy_position({}); });
  position.wait_for(std::chrono::milliseconds(100));
  wal_writer("lsn 200");
  wal_writer("truncating 0");
  EXPECT_NE(position.get().value_or(Lsn()), Lsn(100));
  EXPECT_EQ(cache_->outbox().copy_position({}).value_or(Lsn()), Lsn(200));
}

class Budget : public Eviction {
 protected:
  static constexpr uint64_t kBudget = 256 * kBlockSize;
  Budget() {
    options_.budget_bytes = kBudget;
    options_.stall_timeout = std::chrono::hours(1);
    arena_bytes_ = 1 << 20;
  }
  uint64_t size() { return cache_->metrics().size_bytes; }
};

TEST_F(Budget, AScanDoesNotFlushWhatIsHot) {
  put_remote("base/5/400", 1200, 'a');
  put_remote("base/5/500", 100, 'a');
  const std::string large = open("base/5/400"), hot = open("base/5/500");
  scan(hot, 100), scan(hot, 100), scan(large, 1200);
  int here = 0;
  cache_->inspector().visit_blocks(pg::RelTag{pg::kDefaultTablespace, 5, 500, pg::Fork::kMain},
                                   [&](const CachedBlock& block) { here += block.state == BlockState::kPresent; });
  EXPECT_GE(here, 95);
  EXPECT_EQ(fs::file_size(root_ + "/cache/blocks"), kBudget);
  // Blocks that are read repeatedly replace the earlier hot blocks.
  EXPECT_TRUE(comes_true([&] {
    const int before = source_->pages;
    return scan(large, 160), source_->pages - before < 40;
  }));
}

TEST_F(Budget, AWriterWaitsForStorageWhileOthersGoOn) {
  const std::string fd = open("base/5/900");
  source_->served_lsn = 0;
  backend_->send("write " + fd + " 0 70 256");
  EXPECT_TRUE(comes_true([&] { return cache_->metrics().space_waits > 2; }));
  EXPECT_TRUE(comes_true([&] {
    const std::vector<ProcessWait> waits = cache_->metrics().waits;
    // The writer retries after pauses of up to 20 ms, but all retries must be reported as one long wait.
    return waits.size() == 1 && waits[0].kind == WaitKind::kDiskSpace && waits[0].seconds > 0.05;
  }));
  EXPECT_EQ(size(), kBudget);
  Program other = program();
  const std::string old = open_in(other, "base/5/100");
  EXPECT_EQ(other("read " + old + " 2"), "8192 99");
  other("cancel 1 0 0");
  EXPECT_EQ(other("write " + old + " 9 1"), "8192")
      << "a write with a pending cancel must not wait, so that PostgreSQL can end the query";
  other("cancel 0 0 0");
  EXPECT_EQ(other("write " + open_in(other, "pg_xact/0000") + " 0 1 32"), "262144");
  other("critical 1");
  EXPECT_EQ(other("write " + old + " 10 1 30"), "245760");
  source_->served_lsn = UINT64_MAX;
  EXPECT_EQ(backend_->receive(), "2097152");
}

TEST_F(Budget, ShutdownCheckpointFreesSpaceItself) {
  wal_writer_.reset();
  p("be checkpointer");
  const std::string fd = open("base/5/900");
  for (int block = 0; block < 1024; block += 256) EXPECT_EQ(p(fmt::format("write {} {} 70 256", fd, block)), "2097152");
  EXPECT_LE(size(), kBudget + kBudget / 8);
}

TEST_F(Budget, CacheGrowsForUnevictableBlocksAndShrinksAgain) {
  const std::string fd = open("base/5/200");
  for (int block = 0; block < 768; block += 256) EXPECT_EQ(p(fmt::format("write {} {} 70 256", fd, block)), "2097152");
  EXPECT_TRUE(comes_true([&] { return cache_->metrics().unevictable_bytes[0] == 3 * kBudget; }));
  EXPECT_EQ(p("read " + fd + " 0"), "8192 70");
  EXPECT_EQ(p("truncate " + fd + " 0"), "0");
  EXPECT_TRUE(comes_true([&] { return size() == kBudget; }));
}

TEST_F(Budget, ABuildLeavesTheSlotsOfOthersAlone) {
  source_->served_lsn = 0;
  const std::string table = open("base/5/900"), index = open("base/5/901");
  EXPECT_EQ(p("allocate " + index + " 8"), "0");
  EXPECT_EQ(p("write " + table + " 0 70 249"), std::to_string(249 * kBlockSize));
  EXPECT_EQ(cache_->metrics().space_waits, 0u);
  std::thread build([&] { write(index, 0, index_page(8, 0, 0)); });
  EXPECT_TRUE(comes_true([&] { return cache_->metrics().space_waits > 0; }));
  source_->served_lsn = UINT64_MAX;
  build.join();
}

class BudgetWithShortTimeout : public Budget {
 protected:
  BudgetWithShortTimeout() { options_.stall_timeout = std::chrono::milliseconds(50); }
};

TEST_F(BudgetWithShortTimeout, WithoutSamplesNoWrittenBlockIsEvicted) {
  wal_writer_.reset();
  const std::string fd = open("base/5/900");
  for (int block = 0; block < 512; block += 256) EXPECT_EQ(p(fmt::format("write {} {} 70 256", fd, block)), "2097152");
  EXPECT_TRUE(cache_->metrics().is_stalled);
  EXPECT_EQ(cache_->metrics().blocks_evicted, 0u);
}

TEST_F(BudgetWithShortTimeout, WithoutSamplesAWriterEvictsHotBlocksInsteadOfWaiting) {
  wal_writer_.reset();
  put_remote("base/5/500", 100, 'a');
  const std::string hot = open("base/5/500"), fd = open("base/5/900");
  scan(hot, 100), scan(hot, 100);
  backend_->send("write " + fd + " 0 70 256");
  EXPECT_TRUE(comes_true([&] { return cache_->metrics().unstored_bytes > 200 * kBlockSize; }));
  cache_->evict_all();
  EXPECT_EQ(backend_->receive(), "2097152");
}

// The arena has space for 600 chunks of block states, but the large file needs 2,048, so chunks must be freed (folded)
// and reused. Each process uses its own blocks of the large file or of a small one, and checks every read.
TEST_F(Budget, ReadsSeeTheLastWriteDuringEvictionAndFolding) {
  put_remote("base/5/400", 0, 0);
  fs::resize_file(root_ + "/remote/base/5/400", uint64_t{kSegmentBlocks} * kBlockSize);
  put_remote("base/5/500", 0, 0);
  fs::resize_file(root_ + "/remote/base/5/500", 300 * kBlockSize);
  std::vector<std::unique_ptr<Program>> programs;
  for (int i = 0; i < 4; ++i) {
    programs.push_back(std::make_unique<Program>(root_ + "/pgdata", *cache_));
    programs.back()->send(i < 2 ? fmt::format("storm base/5/400 {} {} 64 1.5", kSegmentBlocks, i)
                                : fmt::format("storm base/5/500 300 {} 2 1.5", i - 2));
  }
  for (auto& each : programs) EXPECT_EQ(each->receive(), "0");
  const std::string fd = open("base/5/400");
  for (uint32_t block = 9; block < kSegmentBlocks; block += 64) {
    std::string response;  // On a slow machine, such a small arena may be full for a moment.
    comes_true([&] { return (response = p(fmt::format("read {} {}", fd, block))) != errno_response(ENOSPC); });
    ASSERT_EQ(response, "8192 0");
  }
  EXPECT_GT(cache_->metrics().chunks_folded, 1400u);
  // After a truncation and a new extension, the truncated blocks read as zeros instead of being fetched from storage,
  // even if their chunks of block states had been freed (folded).
  put_remote("base/5/400", 256, 'a');
  EXPECT_EQ(p("truncate " + fd + " 70"), "0");
  EXPECT_EQ(p("allocate " + fd + " 256"), "0");
  EXPECT_EQ(p("read " + fd + " 69 2"), "16384 106 0");
  EXPECT_EQ(p("read " + fd + " 200"), "8192 0");
}

}  // namespace
}  // namespace helium::vfs
