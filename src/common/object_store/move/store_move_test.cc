// Goal: callers cannot tell that their store has moved, whatever happens during the move.
// Method: nodes and leaders run the production code on threads of which only one runs at a time. A seeded scheduler
// switches between them around each request, and lets one sleep for long now and then. Nodes get the configuration
// late, and leaders are replaced. Each planted bug must make some seed fail.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <deque>
#include <fstream>
#include <random>
#include <thread>

#include "common/object_store/marker.h"
#include "common/object_store/memory_store.h"
#include "common/object_store/move/following_store.h"
#include "common/object_store/move/store_mover.h"

namespace helium {
namespace {

enum class MoveBug {
  kNone,
  kNoCheckAfterCall,
  kSizeIgnoresPause,
  kVersionsNeverChange,
  kSleepingNodeIsSkipped,
  kOldLeaderCopies,
  kRestoreIsIgnored,
  kRemovalsAreNotCopied,
};

class ActorScheduler {
 public:
  explicit ActorScheduler(uint64_t seed) : random_(seed) {}
  uint64_t draw(uint64_t bound) { return random_() % bound; }

  void run(const std::vector<std::function<void()>>& bodies) {
    actors_.resize(bodies.size());
    std::vector<std::jthread> threads;
    for (size_t i = 0; i < bodies.size(); ++i) {
      threads.emplace_back([&, i] {
        wait_for_turn(i);
        bodies[i]();
        actors_[i].wakes_at = UINT64_MAX;
        wake_next();
      });
    }
  }
  void sleep(uint64_t ticks) {
    const size_t own = running_;
    actors_[own].wakes_at = now_ + ticks;
    wake_next();
    wait_for_turn(own);
  }
  void delay() { sleep(1 + draw(draw(40) == 0 ? 1500 : 4)); }

 private:
  struct Actor {
    uint64_t wakes_at = 0;
    CondVar turn;
  };
  void wait_for_turn(size_t actor) {
    MutexLock lock(mutex_);
    while (running_ != actor) actors_[actor].turn.wait(lock);
  }
  void wake_next() {
    const MutexLock lock(mutex_);
    const auto next = std::ranges::min_element(actors_, {}, &Actor::wakes_at);
    now_ = next->wakes_at;
    running_ = static_cast<size_t>(next - actors_.begin());
    next->turn.notify_all();
  }

  std::mt19937_64 random_;
  std::deque<Actor> actors_;
  Mutex mutex_;  // Serializes the actors.
  size_t running_ = 0;
  uint64_t now_ = 0;
};

class VersionedStore : public MemoryStore {
 public:
  bool has_constant_versions = false, ignores_batch_removals = false;

  Status put(std::string_view key, ByteView content, PutMode mode) override {
    HELIUM_TRY(MemoryStore::put(key, content, mode));
    versions_[std::string(key)] += !has_constant_versions;
    return {};
  }
  Status remove_many(std::span<const std::string> keys) override {
    return ignores_batch_removals ? Status() : MemoryStore::remove_many(keys);
  }
  Result<std::vector<ObjectInfo>> list(std::string_view prefix) override {
    HELIUM_ASSIGN(std::vector<ObjectInfo> objects, MemoryStore::list(prefix));
    for (ObjectInfo& each : objects) each.version = std::to_string(versions_[each.key]);
    return objects;
  }

 private:
  std::map<std::string, int> versions_;
};

// One actor's connection to a store.
class DelayedStore final : public ObjectStore {
  auto delayed(const auto& request) {
    before_();
    auto result = request();
    after_();
    return result;
  }

 public:
  DelayedStore(ObjectStore& store, std::function<void()> before, std::function<void()> after)
      : store_(store), before_(std::move(before)), after_(std::move(after)) {}

  Status put(std::string_view key, ByteView content, PutMode mode) override {
    return delayed([&] { return store_.put(key, content, mode); });
  }
  Result<Bytes> get(std::string_view key) override {
    return delayed([&] { return store_.get(key); });
  }
  Status get_range(std::string_view key, uint64_t offset, MutableByteView to) override {
    return delayed([&] { return store_.get_range(key, offset, to); });
  }
  Result<uint64_t> size(std::string_view key) override {
    return delayed([&] { return store_.size(key); });
  }
  Result<std::vector<ObjectInfo>> list(std::string_view prefix) override {
    return delayed([&] { return store_.list(prefix); });
  }
  Status remove(std::string_view key) override {
    return delayed([&] { return store_.remove(key); });
  }
  Status remove_many(std::span<const std::string> keys) override {
    return delayed([&] { return store_.remove_many(keys); });
  }
  std::string describe() const override { return "model"; }

 private:
  ObjectStore& store_;
  const std::function<void()> before_, after_;
};

StoreCopier::Options test_copier_options() {
  return {.cluster_id = "ours", .prefixes = {"markers/", "tenants/", "wal/"}, .threads = 1, .version_resolution = {}};
}

std::string content_or_empty(ObjectStore& store, const std::string& key) {
  return std::string(as_text(store.get(key).value_or(Bytes())));
}

class MoveModel {
 public:
  MoveModel(uint64_t seed, MoveBug bug) : scheduler_(seed), bug_(bug) {}

  // Returns a violation, or an empty string.
  std::string run() {
    source_.has_constant_versions = bug_ == MoveBug::kVersionsNeverChange;
    target_.ignores_batch_removals = bug_ == MoveBug::kRemovalsAreNotCopied;
    EXPECT_TRUE(MoveRecords(target_, "ours").put(MoveRecords::kStarted, "source"));
    EXPECT_TRUE(MoveRecords(source_, "ours").put(MoveRecords::kMoving, "target"));
    scheduler_.run({[&] { change_own_objects(0); }, [&] { change_own_objects(1); }, [&] { upload_segments(); },
                    [&] { trim_segments(); }, [&] { deliver_config(0); }, [&] { deliver_config(1); }, [&] { lead(0); },
                    [&] { lead(1); }, [&] { disturb(); }});
    ObjectStore& store = store_at(stored_.location);
    for (const auto& [key, content] : expected_) require(content_or_empty(store, key) == content, "wrong " + key);
    for (VersionedStore* each : {&source_, &target_})
      require(MoveRecords(*each, "ours").check_is_restorable().has_value() == (each == &store), "wrong records");
    require(!is_source_restored_ || &store == &source_, "two clusters run");
    return violation_;
  }

 private:
  struct Leader final : StoreMoveHost {
    Leader(MoveModel& owner) : model(owner), term(owner.term_) {}
    Status check(const StoreMove& move) const {
      return term == model.term_ && model.stored_.move == move ? Status() : fail(ErrorCode::kCanceled, "replaced");
    }
    Status check_is_current(const StoreMove& move) override {
      return model.bug_ == MoveBug::kOldLeaderCopies ? Status() : check(move);
    }
    Status replace(const StoreMove& move, const std::optional<StoreMove>& next) override {
      model.scheduler_.delay();
      HELIUM_TRY(check(move));
      model.stored_ = {next ? model.stored_.location : move.target, next, model.stored_.revision + 1};
      return model.scheduler_.draw(10) != 0 ? Status() : fail(ErrorCode::kTimeout, "the response was lost");
    }
    Status confirm_daemons() override {
      const uint64_t revision = model.stored_.revision;
      model.scheduler_.sleep(150);
      const bool have_all = model.nodes_[0].revision >= revision && model.nodes_[1].revision >= revision;
      return have_all || model.bug_ == MoveBug::kSleepingNodeIsSkipped ? Status() : fail(ErrorCode::kTimeout, "silent");
    }
    Status check_target_keys() override { return {}; }
    Status check_owns_source() override {
      const bool is_fenced = model.is_source_restored_ && model.bug_ != MoveBug::kRestoreIsIgnored;
      // A restore may take the source over just after the check.
      if (model.scheduler_.draw(20) == 0 && MoveRecords(model.source_, "ours").check_has_not_moved())
        model.is_source_restored_ = true;
      return is_fenced ? fail(ErrorCode::kFenced, "restored") : Status();
    }
    MoveModel& model;
    const int term;
  };

  void require(bool holds, const std::string& violation) {
    if (!holds) violation_ = violation;
  }
  bool is_moving() const { return stored_.move || nodes_[0].move || nodes_[1].move; }
  ObjectStore& store_at(const StoreLocation& location) { return location.text == "source" ? source_ : target_; }

  std::shared_ptr<ObjectStore> open_at_node(int node, bool gives_up = false) {
    // For the planted bug, this is the configuration from before the last request.
    const auto earlier = std::make_shared<std::optional<StoreConfig>>();
    const auto open = [=, this](const StoreLocation& location) -> Result<std::shared_ptr<ObjectStore>> {
      const auto before = [=, this] {
        if (bug_ == MoveBug::kNoCheckAfterCall) *earlier = nodes_[node];
        scheduler_.sleep(scheduler_.draw(scheduler_.draw(4) == 0 ? 1000 : 50));
      };
      return std::make_shared<DelayedStore>(store_at(location), before, [this] { scheduler_.delay(); });
    };
    const auto read = [=, this]() -> Result<StoreConfig> { return std::exchange(*earlier, {}).value_or(nodes_[node]); };
    const auto wait = [=, this](int) {
      scheduler_.sleep(100);
      return !gives_up;
    };
    return following_store(*open(nodes_[node].location), nodes_[node].location, {read, open, wait});
  }

  // Nobody else changes these objects, so each result is known. All contents have the same size.
  void change_own_objects(int node) {
    const auto store = open_at_node(node);
    for (int count = 0; is_moving() || scheduler_.draw(3) != 0; ++count) {
      const std::string key = fmt::format("tenants/{}/{}", node, scheduler_.draw(4));
      const std::string content = fmt::format("{:06}", count);
      std::string& expected = expected_[key];
      if (const uint64_t action = scheduler_.draw(4); action == 0) {
        require(content_or_empty(*store, key) == expected, "wrong read of " + key);
      } else if (action == 1) {
        require(store->remove(key).has_value(), "failed removal");
        expected.clear();
      } else {
        const Status put = store->put(key, as_bytes(content), action == 2 ? PutMode::kReplace : PutMode::kIfAbsent);
        require(put.has_value() == (action == 2 || expected.empty()), "wrong result of a put of " + key);
        if (put) expected = content;
      }
    }
  }

  // One safekeeper never repeats an upload, as if it had crashed. Another removes its own copy of each segment that it
  // finds in the store.
  void upload_segments() {
    const auto store = open_at_node(0, true);
    for (; is_moving(); scheduler_.sleep(100))
      (void)store->put(fmt::format("wal/{}", ++segments_), as_bytes("wal"), PutMode::kIfAbsent);
  }
  void trim_segments() {
    const auto store = open_at_node(1);
    for (; is_moving(); scheduler_.sleep(100)) {
      const std::string key = fmt::format("wal/{}", segments_);
      if ((bug_ == MoveBug::kSizeIgnoresPause ? store_at(nodes_[1].location) : *store).size(key))
        expected_[key] = "wal";
    }
  }

  void deliver_config(int node) {
    for (; is_moving(); nodes_[node] = stored_) scheduler_.sleep(scheduler_.draw(20) == 0 ? 2000 : 100);
  }

  // A leader's request takes effect when it is sent. Only the response is delayed.
  void lead(int number) {
    int term = 0;
    const auto after = [&] {
      if (term == term_ && term_ < 3 && scheduler_.draw(80) == 0) {  // It freezes, and the other one takes over.
        ++term_;
        scheduler_.sleep(scheduler_.draw(6000));
      }
      scheduler_.sleep(scheduler_.draw(5));
    };
    DelayedStore source(source_, [] {}, after), target(target_, [] {}, after);
    for (int attempts = 0; stored_.move; scheduler_.sleep(200)) {
      if ((term = term_) % 2 != number) continue;
      Leader leader(*this);
      const StoreMove move = *stored_.move;
      const Status done = move.phase == StoreMovePhase::kPaused
                              ? end_interrupted_pause(move, leader)
                              : run_store_move(move, leader, source, target, test_copier_options());
      if (!done && done.error().code == ErrorCode::kFenced) stored_.move.reset();  // This only ends the run.
      if (++attempts == 100) {
        require(false, "the move does not finish");
        stored_.move.reset();
      }
    }
  }

  void disturb() {
    if (scheduler_.draw(4) != 0) return;  // The other moves must finish.
    scheduler_.sleep(scheduler_.draw(3000));
    if (stored_.move && stored_.move->phase != StoreMovePhase::kFinishing)  // The operator cancels.
      stored_ = {stored_.location, std::nullopt, stored_.revision + 1};
  }

  ActorScheduler scheduler_;
  const MoveBug bug_;
  VersionedStore source_, target_;
  StoreConfig stored_{{"source", {}}, StoreMove{{"target", {}}}};
  StoreConfig nodes_[2] = {stored_, stored_};
  bool is_source_restored_ = false;
  int term_ = 0, segments_ = 0;
  std::map<std::string, std::string> expected_;  // An empty content stands for a missing object.
  std::string violation_;
};

TEST(StoreMoveModel, NoCallerNoticesTheMove) {
  for (uint64_t seed = 0; seed < 200; ++seed) ASSERT_EQ(MoveModel(seed, MoveBug::kNone).run(), "") << "seed " << seed;
}

TEST(StoreMoveModel, FindsEachPlantedBug) {
  for (int bug = 1; bug <= static_cast<int>(MoveBug::kRemovalsAreNotCopied); ++bug) {
    uint64_t seed = 0;
    while (seed < 200 && MoveModel(seed, static_cast<MoveBug>(bug)).run().empty()) ++seed;
    EXPECT_LT(seed, 200u) << "bug " << bug;
  }
}

class StoreCopierTest : public ::testing::Test {
 protected:
  void SetUp() override {
    put(source, "wal/1", "first");
    put(source, "moves/ours/moving", "");
    put(target, "moves/ours/started", "");
  }
  static void put(ObjectStore& store, std::string_view key, std::string_view content) {
    ASSERT_TRUE(store.put(key, as_bytes(content), PutMode::kReplace));
  }
  // Each pass has a new copier, as after a restart.
  Result<CopyPass> pass() {
    return StoreCopier(source, target, test_copier_options()).run_pass(false, [] { return Status(); });
  }
  VersionedStore source, target;
};

TEST_F(StoreCopierTest, ReadsNoVerifiedObjectAgainUnlessItChanges) {
  EXPECT_FALSE(pass()->were_equal);
  EXPECT_TRUE(pass()->were_equal);
  int reads = 0;
  source.before = [&](MemoryStore::Operation operation, std::string_view) {
    reads += operation == MemoryStore::Operation::kGet;
    return Status();
  };
  EXPECT_TRUE(pass()->were_equal);
  EXPECT_EQ(reads, 0);
  put(target, "wal/1", "wrong");
  EXPECT_FALSE(pass()->were_equal);
  EXPECT_EQ(content_or_empty(target, "wal/1"), "first");
}

TEST_F(StoreCopierTest, ChangesNothingInATargetThatIsInUse) {
  put(target, "wal/2", "newer");
  for (const char* key : {"moves/ours/complete", "markers/other/1"}) {
    put(target, key, "");
    EXPECT_FALSE(pass());
    EXPECT_EQ(*target.list("wal/"), (std::vector<ObjectInfo>{{"wal/2", 5}}));
    ASSERT_TRUE(target.remove(key));
  }
}

TEST_F(StoreCopierTest, StopsAtASourceThatIsSharedOrWasEmptied) {
  ASSERT_TRUE(pass());
  put(source, "markers/other/1", "");
  EXPECT_FALSE(pass());
  for (const char* key : {"markers/other/1", "wal/1", "moves/ours/moving"}) ASSERT_TRUE(source.remove(key));
  EXPECT_FALSE(pass());
  EXPECT_EQ(content_or_empty(target, "wal/1"), "first");
}

TEST(StoreMove, AFormerSourceCannotBeTakenOver) {
  const auto store = std::make_shared<MemoryStore>();
  ASSERT_TRUE(MoveRecords(*store, "ours").put(MoveRecords::kMoved, "target"));
  EXPECT_EQ(Marker(store, {.cluster = {"ours", "/missing"}}).take_over().error().code, ErrorCode::kFenced);
}

class MovingNodeTest : public ::testing::Test {
 protected:
  void SetUp() override { std::filesystem::create_directory(dir); }
  void TearDown() override { std::filesystem::remove_all(dir); }
  const std::filesystem::path dir = fmt::format("{}/moving-node-{}", ::testing::TempDir(), random_u64());
};

TEST_F(MovingNodeTest, APauseOutlastsTheLossOfTheConfiguration) {
  std::ofstream(dir / kNodeConfigFile) << R"({"object_store": "/source", "store_move": {"phase": "paused"}})";
  EXPECT_TRUE(read_store_config(dir).value().is_paused());
  std::ofstream(dir / kNodeConfigFile) << "{";
  EXPECT_TRUE(read_store_config(dir).value().is_paused());
  std::filesystem::remove(dir / kNodeConfigFile);
  EXPECT_TRUE(read_store_config(dir).value().is_paused());
}

TEST_F(MovingNodeTest, ARunningDaemonCannotReturnToTheSource) {
  const auto source = std::make_shared<MemoryStore>();
  Marker at_source(source, {.cluster = {"ours", dir}}),
      at_target(std::make_shared<MemoryStore>(), {.cluster = {"ours", dir}});
  ASSERT_TRUE(at_source.renew());
  for (int count = 0; count < 8; ++count) ASSERT_TRUE(at_target.renew());  // This removes the oldest local records.
  EXPECT_TRUE(at_source.check());
  ASSERT_TRUE(MoveRecords(*source, "ours").put(MoveRecords::kMoved, "target"));
  EXPECT_FALSE(at_source.check());
}

TEST_F(StoreCopierTest, APauseStopsNeitherReadsOfContentNorMarkers) {
  const StoreConfig paused{{}, StoreMove{{}, StoreMovePhase::kPaused}};
  const auto store = following_store(std::shared_ptr<ObjectStore>(&source, [](ObjectStore*) {}), {},
                                     {[&] { return paused; }, nullptr, [](int) { return false; }});
  EXPECT_TRUE(store->get("wal/1"));
  put(*store, "markers/ours/1", "");
  EXPECT_EQ(store->get("wal/2").error().code, ErrorCode::kUnavailable);
  EXPECT_EQ(store->size("wal/1").error().code, ErrorCode::kUnavailable);
  store->cancel();
  EXPECT_EQ(store->remove("wal/1").error().code, ErrorCode::kCanceled);
}

}  // namespace
}  // namespace helium
