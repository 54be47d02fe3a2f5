// Goal: After a warm start, and during prewarming, every read returns the same data as after a cold start. Unlogged
// relations keep their contents.
// Method: As in preload_test.cc, over many runs of the cache. Each block is filled with a single byte value.

#include "compute/vfs/warm_start/saved_cache.h"

#include <fmt/format.h>

#include <random>

#include "common/io/durable_file.h"
#include "compute/vfs/testing/preload_fixture.h"

namespace helium::vfs {
namespace {

class WarmCache : public Preload {
 protected:
  fs::path saved() const { return root_ + "/kept"; }
  Status keep() {
    cache_->stop();
    return cache_->save(saved(), {}, {});
  }
  void start() {
    cache_.reset();
    options_.pgdata_dir = root_ + "/pgdata";
    options_.cache_dir = root_ + "/cache";
    options_.arena_bytes = 16 << 20;
    options_.wal_reserve_bytes = 1 << 20;
    options_.stall_timeout = {};
    fs::remove_all(options_.cache_dir);
    fs::create_directory(options_.cache_dir);
    cache_ = CacheServer::create(options_).value();
    ASSERT_TRUE(cache_->add_database_dir("base/5"));
    if (fs::exists(saved())) {
      ASSERT_TRUE(cache_->adopt(SavedCacheDir::open(saved()).value()));
    }
    EXPECT_FALSE(SavedCacheDir::open(saved())) << "the manifest of a saved cache must not be usable a second time";
    ASSERT_TRUE(cache_->start(source_.get()));
    source_->pages = 0;
  }
  void restart() {
    ASSERT_TRUE(keep());
    start();
  }
  std::string once(const std::string& verb, const std::string& name, const std::string& arguments) {
    Program p = program();
    return p(fmt::format("{} {} {}", verb, open_in(p, "base/5/" + name), arguments));
  }
  PrewarmProgress prewarmed() {
    for (int i = 0; i < 60'000 && cache_->metrics().prewarm.state == PrewarmState::kRunning; ++i) usleep(1000);
    return cache_->metrics().prewarm;
  }
};

TEST_F(WarmCache, SavedBlocksSurviveRunsThatDoNotReadThem) {
  fs::resize_file(root_ + "/remote/base/5/100", uint64_t{kSegmentBlocks} * kBlockSize);
  put_remote("base/5/100.1", 1, 'k');
  EXPECT_EQ(once("read", "100", "131071"), "8192 0");
  EXPECT_EQ(once("read", "100.1", "0"), "8192 107");
  EXPECT_EQ(once("write", "200", "3 70"), "8192");
  restart();
  ASSERT_TRUE(keep());
  EXPECT_EQ(fs::file_size(saved() / "blocks"), 5 * kBlockSize);
  start();
  EXPECT_EQ(once("read", "100.1", "0"), "8192 107");
  EXPECT_EQ(source_->pages, 0);
  EXPECT_EQ(once("read", "200", "0 9"), "32768 105 106 0 70");
}

TEST_F(WarmCache, NothingOfADroppedDatabaseComesBack) {
  EXPECT_EQ(once("read", "100", "0"), "8192 97");
  restart();
  fs::remove(root_ + "/pgdata/base/5/PG_VERSION");
  EXPECT_EQ(program()("rmdir base/5"), "0");
  EXPECT_EQ(program()("mkdir base/5"), "0");
  put_remote("base/5/100", 1, 'k');
  restart();
  EXPECT_EQ(once("read", "100", "0"), "8192 107");
}

TEST_F(WarmCache, DamageFailsAnUnloggedRelationAndPreventsSaving) {
  EXPECT_EQ(once("write", "200", "0 70"), "8192");
  ASSERT_TRUE(keep());
  Bytes manifest = read_file(saved() / "manifest").value();
  manifest[90] ^= std::byte{1};
  ASSERT_TRUE(write_durable(saved() / "manifest", manifest));
  start();
  EXPECT_EQ(program()("open base/5/200 rw"), errno_response(EIO));
  EXPECT_EQ(once("read", "100", "0"), "8192 97");
  EXPECT_FALSE(keep());
}

TEST_F(WarmCache, PrewarmOverwritesNothingAndKeepsToTheBudget) {
  put_remote("base/5/100", 640, 'a');
  options_.budget_bytes = 400 * kBlockSize;
  start();
  gate_.close();
  const SavedRun all{pg::Fork::kMain, true, 0, 700, 0};
  cache_->prewarm(choose_hot_blocks({}, {{{5, 1663, 99}, {}, {all}}, {{5, 1663, 100}, {}, {all}}}, 1000));
  gate_.wait_for_waiter();
  EXPECT_EQ(once("write", "100", "1 70"), "8192");
  gate_.open();
  EXPECT_EQ(prewarmed().state, PrewarmState::kFull);
  EXPECT_EQ(prewarmed().fetched, 319u);
  EXPECT_EQ(once("read", "100", "0 3"), "24576 97 70 99");
  EXPECT_EQ(cache_->metrics().blocks_awaited + cache_->metrics().blocks_evicted, 0u);
}

TEST_F(WarmCache, SmallRelationsAreFetchedWholeAndOverwriteNothing) {
  put_remote("base/5/100", 70, 'a');
  put_remote("base/5/101", 300, 'a');
  start();
  gate_.close();
  cache_->prefetch_small_relations({{5, 1663, 99}, {5, 1663, 100}, {5, 1663, 101}});
  gate_.wait_for_waiter();
  EXPECT_EQ(once("write", "100", "1 70"), "8192");
  gate_.open();
  for (int waits = 0; waits < 30'000 && cache_->metrics().present_bytes < 70 * kBlockSize; ++waits)
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  EXPECT_EQ(once("read", "100", "0 3"), "24576 97 70 99");
  EXPECT_EQ(cache_->metrics().blocks_awaited, 0u);
  once("read", "101", "0");
  EXPECT_EQ(cache_->metrics().blocks_awaited, 1u)
      << "the read must wait for storage, because this relation is too large to be fetched whole";
}

enum class WarmBug { kNone, kSealIgnored, kManifestCountsTwice, kBlocksNotSynced };

// Runs random file operations across several restarts of the cache. At each stop, the simulated storage receives the
// files, with differences that real storage may also have: it lacks trailing zero blocks, and has its own versions of
// the visibility map pages that were written.
class WarmCacheRandomized : public WarmCache {
 protected:
  // Returns the first wrong read, or an empty string if there is none.
  std::string run_random_workload(uint32_t seed, int runs, WarmBug bug) {
    random_.seed(seed);
    wrong_.clear();
    for (const char* name : {"100", "100_vm", "300", "400", "500"})
      files_[name] = std::string(pick(90), static_cast<char>(1 + pick(99)));
    files_["200"] = "ij";
    update_storage();
    fs::remove_all(saved());
    Bytes earlier_manifest;
    for (int run_index = 0; run_index < runs && wrong_.empty(); ++run_index) {
      const HotBlocks hot = cache_->hot_blocks({}, 1000).value_or(HotBlocks());
      options_.budget_bytes = uint64_t{pick(3) == 0 ? 64 + pick(100) : 1000} * kBlockSize;
      options_.max_packing_moves = pick(2) * pick(100);
      start();
      adopted_bytes_ += cache_->metrics().adopted_bytes;
      if (pick(3) == 0) cache_->prewarm(hot);
      {
        Program p = program();
        for (uint32_t steps = pick(14); steps > 0; --steps) step(p);
      }
      EXPECT_TRUE(keep());
      plant(bug, earlier_manifest);
      update_storage();
    }
    return wrong_;
  }
  uint64_t adopted_bytes_ = 0;

 private:
  uint32_t pick(size_t below) { return static_cast<uint32_t>(random_() % below); }

  void step(Program& p) {
    auto& [name, blocks] = *std::next(files_.begin(), pick(files_.size()));
    const uint32_t what = pick(20), at = pick(blocks.size() + 1), count = 1 + pick(20);
    if (what == 0) {
      p("unlink base/5/" + name);
      blocks.clear();
    }
    const std::string fd = open_in(p, "base/5/" + name, "create");
    if (what == 1 && pick(3) == 0) cache_->evict_all();
    if (what == 2) p("ls base/5");
    if (what == 3 || what == 4) {
      blocks.resize(what == 3 ? at : blocks.size() + count);
      p(fmt::format("truncate {} {}", fd, blocks.size()));
    } else if (what >= 12) {
      const uint32_t byte = what == 12 ? 0 : name == "100_vm" ? kWrittenMap : 1 + pick(99);
      p(fmt::format("write {} {} {} {}", fd, at, byte, count));
      blocks.replace(at, count, count, static_cast<char>(byte));
    }
    for (size_t from = pick(2) * at; what % 2 != 0 && from <= blocks.size(); from += 20) {
      const std::string some = blocks.substr(from, 20), response = p(fmt::format("read {} {} 20", fd, from));
      std::string expected = std::to_string(some.size() * kBlockSize);
      for (const int byte : some) expected += fmt::format(" {}", byte);
      if (response != expected && wrong_.empty())
        wrong_ = fmt::format("{} from {}: {}, not {}", name, from, response, expected);
    }
  }

  void update_storage() {
    for (auto& [name, blocks] : files_) {
      if (name == "200") continue;
      blocks.erase(blocks.find_last_not_of('\0') + 1);
      // Make storage's copy of relation 500 one block shorter, although the saved cache may have that block.
      if (name == "500" && !blocks.empty()) blocks.pop_back();
      std::ranges::replace(blocks, char{kWrittenMap}, static_cast<char>(1 + pick(99)));
      fs::remove(root_ + "/remote/base/5/" + name);
      std::ofstream out(root_ + "/remote/base/5/" + name, std::ios::binary);
      for (const char byte : blocks) out << std::string(kBlockSize, byte);
    }
  }

  // Changes the files to what a start would find if the given bug existed.
  void plant(WarmBug bug, Bytes& earlier_manifest) {
    if (bug == WarmBug::kSealIgnored) std::ranges::fill(files_["300"], static_cast<char>(1 + pick(99)));
    if (bug == WarmBug::kBlocksNotSynced) fs::resize_file(saved() / "blocks", fs::file_size(saved() / "blocks") / 2);
    if (bug == WarmBug::kManifestCountsTwice) {
      const Bytes earlier = std::exchange(earlier_manifest, read_file(saved() / "manifest").value());
      EXPECT_TRUE(earlier.empty() || write_durable(saved() / "manifest", earlier));
    }
    if (bug == WarmBug::kNone) return;
    const Bytes manifest = read_file(saved() / "manifest").value();
    fs::resize_file(saved() / "blocks", uint64_t{CacheManifest::parse(manifest)->head().layout.end} * kBlockSize);
  }

  static constexpr uint32_t kWrittenMap = 120;
  std::mt19937 random_;
  std::map<std::string, std::string> files_;
  std::string wrong_;
};

// Use --gtest_shuffle --gtest_repeat=N to try other seeds.
TEST_F(WarmCacheRandomized, EveryReadIsRight) {
  const int seed = GTEST_FLAG_GET(shuffle) ? ::testing::UnitTest::GetInstance()->random_seed() : 1;
  EXPECT_EQ(run_random_workload(static_cast<uint32_t>(seed), 40, WarmBug::kNone), "") << "seed " << seed;
  EXPECT_GT(adopted_bytes_, 500 * kBlockSize);
}

TEST_F(WarmCacheRandomized, PlantedBugsAreFound) {
  for (const WarmBug bug : {WarmBug::kSealIgnored, WarmBug::kManifestCountsTwice, WarmBug::kBlocksNotSynced})
    EXPECT_NE(run_random_workload(1, 100, bug), "") << static_cast<int>(bug);
}

}  // namespace
}  // namespace helium::vfs
