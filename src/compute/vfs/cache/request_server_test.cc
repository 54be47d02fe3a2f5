// Tests of cold reads. ReadStreams is tested alone first, and then with a program that simulates PostgreSQL and a
// storage that holds back its responses.

#include <fmt/format.h>

#include <set>

#include "common/base/testing/eventually.h"
#include "common/base/threads/mutex.h"
#include "compute/vfs/cache/read_streams.h"
#include "compute/vfs/testing/preload_fixture.h"

namespace helium::vfs {
namespace {

TEST(ReadStreams, TheNextWindowIsDueAtTheMiddleAndTwiceAsLarge) {
  ReadStreams streams;
  EXPECT_EQ(streams.on_miss({0, 1}, 20).count, 0u);
  EXPECT_EQ(streams.on_miss({1, 1}, 20), (BlockRange{2, 8}));
  EXPECT_EQ(streams.on_prefetch_hit(5, 20).count, 0u);
  EXPECT_EQ(streams.on_prefetch_hit(6, 20), (BlockRange{10, 16}));
  EXPECT_EQ(streams.on_prefetch_hit(7, 20).count, 0u);
  EXPECT_EQ(streams.on_prefetch_hit(18, 0).count, 0u);
  EXPECT_EQ(streams.on_miss({30, 1}, 20), (BlockRange{31, 20}))
      << "readahead must continue when a sequential scan skips a few blocks";
}

TEST(ReadStreams, ABackwardScanGetsWindowsDownToTheFirstBlock) {
  ReadStreams streams;
  EXPECT_EQ(streams.on_miss({41, 1}, 64).count, 0u);
  EXPECT_EQ(streams.on_miss({40, 1}, 64), (BlockRange{32, 8}));
  EXPECT_EQ(streams.on_prefetch_hit(36, 64), (BlockRange{16, 16}));
  EXPECT_EQ(streams.on_prefetch_hit(35, 64).count, 0u);
  EXPECT_EQ(streams.on_miss({12, 1}, 64), (BlockRange{0, 12}));
  EXPECT_EQ(streams.on_prefetch_hit(6, 64).count, 0u);
}

TEST(ReadStreams, NeighborsAreFetchedAfterManyLeaves) {
  ReadStreams streams;
  for (int i = 0; i < 100; ++i, streams.on_leaf_fetched()) ASSERT_EQ(streams.neighbors_of(70, 3200).count, 0u);
  EXPECT_EQ(streams.neighbors_of(70, 3200), (BlockRange{64, 32}));
}

TEST(ReadStreams, PointReadsNeitherStartNorEndAStream) {
  ReadStreams streams;
  streams.on_miss({0, 1}, 64);
  streams.on_miss({1, 1}, 64);
  for (uint32_t blkno = 1000; blkno < 2000; blkno += 2) ASSERT_EQ(streams.on_miss({blkno, 1}, 64).count, 0u);
  EXPECT_EQ(streams.on_prefetch_hit(6, 64).count, 16u);
}

TEST(ReadStreams, WorkersOfAParallelScanSeldomMiss) {
  constexpr uint32_t kWorkers = 3, kBlocks = 8 * kWorkers * 1024;
  for (const uint32_t chunk : {1u, 8u, 32u, 128u, 1024u}) {
    ReadStreams streams;
    std::vector<bool> requested(2 * kBlocks), marked(2 * kBlocks);
    uint32_t misses = 0;
    for (uint32_t step = 0; step < kBlocks; ++step) {
      const uint32_t own = step / kWorkers, blkno = (own / chunk * kWorkers + step % kWorkers) * chunk + own % chunk;
      BlockRange window;
      if (!requested[blkno])
        window = streams.on_miss({blkno, 1}, 256);
      else if (marked[blkno])
        window = streams.on_prefetch_hit(blkno, 256);
      misses += !requested[blkno];
      requested[blkno] = true;
      uint32_t middle = window.middle();
      while (middle < window.end() && requested[middle]) ++middle;
      if (middle < window.end()) marked[middle] = true;
      for (uint32_t each = window.first; each < window.end(); ++each) requested[each] = true;
    }
    EXPECT_LT(misses, kBlocks / 50) << "chunks of " << chunk;
  }
}

TEST(LatencyHistogram, PercentilesAreBoundsOfBuckets) {
  LatencyHistogram waits;
  EXPECT_EQ(waits.percentile_micros(50), 0u);
  for (const uint64_t micros : {10u, 100u, 101u, 60'000'000u}) waits.add(micros);
  EXPECT_EQ(waits.percentile_micros(50), 100u);
  EXPECT_EQ(waits.percentile_micros(75), 200u);
  EXPECT_EQ(waits.percentile_micros(99), 60'000'000u);
}

class ColdReads : public Preload {
 protected:
  using Question = DirectorySource::RequestKind;

  ColdReads() {
    options_.workers = 1;  // If the only worker ever waited, all requests would stall.
    options_.budget_bytes = 4 << 20;
  }
  void SetUp() override {
    Preload::SetUp();
    put_remote("base/5/400", 1000, 'a');
    source_->schedule = [this](Question kind, const DirectorySource::Responder& response) {
      MutexLock lock(mutex_);
      if (stalled_.contains(kind)) return held_.push_back(response);
      lock.unlock();
      response();
    };
    // metrics() takes a lock that the worker thread also takes, which makes the assignment of `schedule` above visible
    // to the worker.
    EXPECT_EQ(cache_->metrics().requests, 0u);
  }
  void TearDown() override {
    release();
    Preload::TearDown();
  }
  void stall(std::set<Question> kinds) {
    const MutexLock lock(mutex_);
    stalled_ = std::move(kinds);
  }
  size_t held() {
    const MutexLock lock(mutex_);
    return held_.size();
  }
  void release() {
    stall({});
    MutexLock lock(mutex_);
    const std::vector<DirectorySource::Responder> responses = std::exchange(held_, {});
    lock.unlock();
    for (const auto& respond : responses) respond();
  }
  static void read(Program& p, const std::string& fd, int from, int to) {
    for (int i = from; i < to; ++i)
      ASSERT_EQ(p(fmt::format("read {} {}", fd, i)), fmt::format("8192 {}", 'a' + i % 20));
  }

 private:
  Mutex mutex_;
  std::set<Question> stalled_ GUARDED_BY(mutex_);
  std::vector<DirectorySource::Responder> held_ GUARDED_BY(mutex_);
};

TEST_F(ColdReads, NextWindowIsPrefetchedBeforeAMiss) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/400");
  read(p, fd, 0, 2);
  EXPECT_TRUE(eventually([&] { return cache_->metrics().blocks_filled == 10; }));
  read(p, fd, 2, 7);
  EXPECT_TRUE(eventually([&] { return cache_->metrics().blocks_filled == 26; }));
  read(p, fd, 0, 3);
  const CacheMetrics metrics = cache_->metrics();
  EXPECT_EQ(metrics.fetches.count(), 2u);
  EXPECT_EQ(metrics.misses, 7u);
  EXPECT_EQ(metrics.hits, 3u);
  read(p, fd, 7, 1000);
  EXPECT_LT(cache_->metrics().blocks_awaited, 250u);
}

TEST_F(ColdReads, OneReadSendsOneRequestAndItsFillSkipsWrittenBlocks) {
  Program reader = program(), writer = program();
  const std::string r = open_in(reader, "base/5/400"), w = open_in(writer, "base/5/400");
  stall({Question::kAwaited});
  reader.send("read " + r + " 0 5");
  EXPECT_TRUE(eventually([&] { return held() == 1; }));
  EXPECT_EQ(writer("write " + w + " 2 77"), "8192");
  release();
  EXPECT_EQ(reader.receive(), "40960 97 98 77 100 101");
  EXPECT_EQ(cache_->metrics().fetches.count(), 1u);
}

TEST_F(ColdReads, PrefetchIsBoundedAndDelaysNoReader) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/400");
  stall({Question::kPrefetch});
  for (int i = 0; i < 100; ++i) p(fmt::format("advise {} {}", fd, 2 * i));
  read(p, fd, 900, 901);
  read(p, fd, 0, 1);
  EXPECT_TRUE(eventually([&] { return cache_->metrics().blocks_readahead >= 64; }));
  EXPECT_EQ(cache_->metrics().blocks_readahead, 64u) << "readahead must be limited to an eighth of the cache";
  failing_ = true;
  release();
  failing_ = false;
  read(p, fd, 2, 3);
}

TEST_F(ColdReads, StalledRequestsDelayNoOtherProcessAndAreReported) {
  Program lister = program(), unlogged = program(), sizer = program(), other = program();
  stall({Question::kListing, Question::kAwaited});
  lister.send("ls base/5");
  EXPECT_TRUE(eventually([&] { return held() == 1; }));
  unlogged.send("stat base/5/200");  // Relation 200 is unlogged, so this waits for the pages of its init fork.
  EXPECT_TRUE(eventually([&] { return held() == 2; }));
  stall({Question::kSizes});
  sizer.send("stat base/5/300");
  EXPECT_TRUE(eventually([&] { return held() == 3; }));
  stall({});
  read(other, open_in(other, "base/5/400"), 5, 6);

  std::string waits;
  for (const ProcessWait& wait : cache_->metrics().waits) waits += wait.description + "; ";
  EXPECT_EQ(waits, "the relations of database 5; the size of relation 5/200; the size of relation 5/300; ");
  release();
  EXPECT_NE(lister.receive().find("200_init"), std::string::npos);
  EXPECT_EQ(unlogged.receive(), "16384");
  EXPECT_EQ(sizer.receive(), "0");
  EXPECT_TRUE(cache_->metrics().waits.empty());
}

class LargeScans : public ColdReads {
 protected:
  LargeScans() {
    options_.budget_bytes = 64 << 20;
    options_.scans = {.large_blocks = 4000, .distance_blocks = 128};
  }
  uint64_t present_blocks() const { return cache_->metrics().present_bytes / kBlockSize; }
};

TEST_F(LargeScans, OnlyTheFirstScanOfALargeRelationIsEvicted) {
  put_remote("base/5/401", 4000, 'a');
  Program p = program();
  read(p, open_in(p, "base/5/400"), 0, 1000);
  EXPECT_EQ(cache_->metrics().blocks_evicted, 0u);
  const std::string large = open_in(p, "base/5/401");
  read(p, large, 0, 20);
  read(p, large, 15, 16);
  EXPECT_EQ(p("write " + large + " 16 77"), "8192");
  read(p, large, 20, 4000);
  EXPECT_TRUE(eventually([&] { return present_blocks() < 1000 + 2100; }));
  const uint64_t misses = cache_->metrics().misses;
  read(p, large, 15, 16);
  EXPECT_EQ(p("read " + large + " 16"), "8192 77");
  EXPECT_EQ(cache_->metrics().misses, misses) << "a block that was read twice, or that storage lacks, must stay";
  read(p, large, 20, 4000);
  EXPECT_GT(present_blocks(), 1000u + 3400);
}

}  // namespace
}  // namespace helium::vfs
