// Goal: flushes, jobs, uploads and eviction run in the background alongside a writer and a reader, and disk space is
// reclaimed.
// Method: the model's toy database runs on a real directory with the real scheduler. This lets TSan check the
// threading, which the model cannot exercise.

#include <gtest/gtest.h>

#include <list>
#include <thread>

#include "common/base/testing/eventually.h"
#include "common/base/testing/sanitized.h"
#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/layer/remote/fsck.h"
#include "pageserver/layer/files/layer_bytes.h"
#include "pageserver/layer/testing/toy_database.h"
#include "pageserver/layer/compaction/rate_limiter.h"
#include "pageserver/layer/tree/tenant_store.h"
#include "pageserver/layer/testing/test_support.h"
#include "pageserver/layer/compaction/live_block_cache.h"
#include "pageserver/layer/remote/warm_copy.h"

namespace helium::layer {
namespace {

class StoreJobs : public ::testing::Test {
 protected:
  void SetUp() override {
    options_.limits.partition_bytes = 100'000;
    options_.limits.min_gain_bytes = 1000;
    options_.limits.level0_files_max = 9;
    options_.extent_bytes = 4096;
    options_.block_cache = std::make_shared<BlockCache>(0);
    options_.remote = std::make_shared<RemoteTenant>(objects_, TenantId());
    std::filesystem::create_directory(dir_.path() / "timelines");
    while (wal_.size() < 1200) wal_.push_back(model::next_record(wal_.back(), simulation_));
  }
  void start() {
    tenant_ = std::make_unique<TenantStore>(dir_.path(), options_, "a");
    ASSERT_TRUE(is_ok(tenant_->attach(TenantStore::AttachMode::kOnlyIfOwner)));
    store_ = *tenant_->create({TimelineId{{1}}, wal_[0].lsn});
    reader_ = std::make_unique<model::ToyReader>(*store_, model::Bug::kNone, [] { return true; });
    store_->set_interpreter(reader_.get());
  }
  void restart() {
    tenant_.reset();
    options_.remote = std::make_shared<RemoteTenant>(objects_, TenantId());
    tenant_ = std::make_unique<TenantStore>(dir_.path(), options_, "a");
    ASSERT_TRUE(is_ok(tenant_->load()));
    store_ = tenant_->members()[0].store;
  }
  void flush_upto(size_t end) {
    write_upto(end);
    ASSERT_TRUE(is_ok(store_->writer().flush_and_wait()));
  }
  void write_upto(size_t end) {
    for (; written_ + 1 < end; ++written_) ASSERT_TRUE(is_ok(wal_[written_ + 1].write_to(*store_)));
    ASSERT_TRUE(is_ok(store_->writer().freeze(wal_[written_].lsn, {})));
  }
  ::testing::AssertionResult reads(size_t i) const {
    const Result<model::Database> read = reader_->read_all(wal_[i].lsn);
    return read ? ::testing::AssertionResult(*read == wal_[i].after) : is_ok(read);
  }
  std::shared_ptr<TimelineStore> branch(uint8_t id) {
    auto created = *tenant_->create({TimelineId{{id}}, wal_[written_].lsn, store_, wal_[written_].lsn});
    created->set_interpreter(&readers_.emplace_back(*created, model::Bug::kNone, [] { return true; }));
    return created;
  }
  size_t objects(std::string_view name_prefix) const {
    return objects_->list(options_.remote->layer_prefix(store_->timeline_id()) += name_prefix)->size();
  }
  size_t objects() const { return objects("") - objects(EditFile::kNamePrefix); }
  Result<TimelineIndex> uploaded_index() const {
    return options_.remote->get_index(store_->timeline_id(),
                                      options_.remote->list()->at(store_->timeline_id()).newest());
  }
  void compact_and_upload_upto(size_t end) {
    flush_upto(end);
    while (store_->compactor().run_job({Lsn::max()}).value()) {
    }
    ASSERT_TRUE(is_ok(store_->remote().upload()));
  }

  const TemporaryDir dir_;
  const std::shared_ptr<MemoryStore> objects_ = std::make_shared<MemoryStore>();
  StoreOptions options_ = StoreOptions::defaults();
  model::Simulation simulation_;
  std::vector<model::Record> wal_{{Lsn(1000)}};
  std::atomic<size_t> written_ = 0;
  std::shared_ptr<TimelineStore> store_;
  std::unique_ptr<model::ToyReader> reader_;
  std::list<model::ToyReader> readers_;
  std::unique_ptr<TenantStore> tenant_;
};

TEST(RateLimiter, UnusedAllowanceIsLimitedToOneSecond) {
  using std::chrono::seconds;
  const RateLimiter::Clock::time_point now(seconds(100));
  RateLimiter rate_limiter(1000);
  EXPECT_EQ(rate_limiter.reserve(1000, now), now);
  EXPECT_EQ(rate_limiter.reserve(3000, now), now + seconds(3));
  EXPECT_EQ(rate_limiter.reserve(2000, now + seconds(60)), now + seconds(61));
}

TEST_F(StoreJobs, TheRateLimitDelaysJobsButNotFlushesReadsOrStop) {
  options_.job_rate_limiter = std::make_shared<RateLimiter>(1);
  start();
  for (size_t end = 100; end <= 500; end += 100) flush_upto(end);
  ASSERT_TRUE(eventually([&] { return options_.job_rate_limiter->reserve(0, {}) > RateLimiter::Clock::now(); }));
  flush_upto(600);
  EXPECT_TRUE(reads(599));
  tenant_->stop();
  EXPECT_EQ(options_.counters->jobs, 0u);
}

TEST_F(StoreJobs, ReadsStayCorrectAndBoundedUnderADiskBudgetAndSpaceIsReclaimed) {
  options_.disk_budget = std::make_shared<DiskBudget>(100'000);
  options_.inline_index_bytes = 1000;
  start();
  {
    const std::jthread reader([&](std::stop_token stop) {
      for (size_t i = 0; !stop.stop_requested(); i += 97) ASSERT_TRUE(reads(i % (written_ + 1)));
    });
    for (size_t end = 20; end <= wal_.size(); end += 20) write_upto(end);
    ASSERT_TRUE(eventually([&] {
      return store_->remote().remote_consistent_lsn() == wal_.back().lsn &&
             options_.disk_budget->used_bytes() <= 100'000;
    }));
  }
  EXPECT_TRUE(reads(100));
  EXPECT_GT(options_.disk_budget->fetched_bytes(), 0u);
  for (size_t files = 19; files < options_.counters->reads_by_files.size(); ++files)
    EXPECT_EQ(options_.counters->reads_by_files[files], 0u);

  const auto weight = [&] {
    uint64_t sum = 0;
    for (const LayerDesc& layer : store_->index()->layout.layers()) sum += layer.weight;
    return sum;
  };
  const uint64_t before = weight();
  ASSERT_TRUE(is_ok(store_->history().advance_gc_cutoff(wal_.back().lsn, 0)));
  EXPECT_TRUE(eventually([&] { return weight() < before / 3 && objects() == store_->index()->layout.layers().size(); }))
      << weight() << " of " << before;
  EXPECT_TRUE(reads(wal_.size() - 1));
  EXPECT_EQ(reader_->read_all(wal_[100].lsn).error().code, ErrorCode::kLsnTooOld);
}

TEST_F(StoreJobs, Level0AndTheCutoffAdvanceWhileAnImageJobHangs) {
  std::atomic<bool> has_begun = false, may_end = false;
  const TestInterpreter interpreter([&](const Key&, Lsn) -> Result<Bytes> {
    if (!has_begun.exchange(true)) may_end.wait(false);
    return fail(ErrorCode::kRedo, "the job must read the records");
  });
  options_.remote = nullptr;
  options_.limits.level0_files = 1;
  options_.limits.partition_bytes = 64 << 20;
  const auto store = *TimelineStore::create(dir_.path() / "t", {.start_lsn = Lsn(8), .store = options_});
  store->set_interpreter(&interpreter);
  const Key key = Key::slru_block({pg::SlruKind::kClog, 0}, 0);
  const auto flush = [&](Lsn lsn, const Bytes& record) {
    const Put put{key, ValueKind::kRecord, true, record};
    EXPECT_TRUE(store->writer().write(lsn, {&put, 1}) && store->writer().freeze(lsn, {}));
    EXPECT_TRUE(eventually([&] { return store->index()->compacted_lsn() == lsn; }));
  };
  flush(Lsn(16), Bytes(1 << 20));
  EXPECT_TRUE(eventually([&] { return has_begun.load(); }));
  flush(Lsn(24), Bytes(5));
  EXPECT_TRUE(is_ok(store->history().advance_gc_cutoff(Lsn(24), 0)));
  may_end = true;
  may_end.notify_all();
  while (store->compactor().run_job({}).value()) {
  }
  EXPECT_EQ(options_.counters->job_errors, 0u);
  EXPECT_EQ(store->stats().image_layers, 1u);
  EXPECT_EQ(store->reader().get_versions(key, Lsn(24))->at(0).bytes.size(), 5u);
}

TEST_F(StoreJobs, TheDebtCountsTheExcessFilesOfLevel0) {
  options_.scheduler = nullptr;
  start();
  for (uint32_t files = 1; files <= 11; ++files) {
    flush_upto(files + 1);
    EXPECT_EQ(store_->writer().compaction_debt(), std::max(files, 8u) - 8);
  }
  compact_and_upload_upto(20);
  EXPECT_EQ(store_->writer().compaction_debt(), 0u);
}

TEST_F(StoreJobs, LiveBlocksAreFollowedWithoutReadingAllSizes) {
  options_.scheduler = nullptr;
  start();
  flush_upto(300);
  // While no size changes, the cache gets the interpreter of an empty store, which it must not call.
  const auto empty = *tenant_->create({TimelineId{{2}}, wal_[0].lsn});
  const model::ToyReader empty_reader(*empty, model::Bug::kNone, [] { return true; });
  LiveBlockCache cache;
  for (size_t i = 1; i < 300; ++i) {
    const bool changes_size = !wal_[i].changes[0].key.is_block();
    const uint64_t before = cache.blocks().count(KeyRange::all());
    const auto shrunk = cache.advance(store_->reader(), changes_size ? *reader_ : empty_reader, wal_[i].lsn);
    uint64_t blocks = 0;
    for (const auto& [key, relation] : wal_[i].after) blocks += relation.pages.size();
    ASSERT_EQ(cache.blocks().count(KeyRange::all()), blocks);
    ASSERT_EQ(shrunk->size(), i == 1 || blocks < before);
  }
}

TEST_F(StoreJobs, ALeaseOvertakesAnUploadOfLayersAndSurvivesIt) {
  options_.scheduler = nullptr;
  start();
  compact_and_upload_upto(10);
  flush_upto(20);
  const std::vector<LsnAndTime> leases{{wal_[5].lsn, 99}};
  objects_->before = [&](MemoryStore::Operation operation, std::string_view key) {
    if (operation != MemoryStore::Operation::kPut || !key.contains("/layers/")) return Status();
    EXPECT_TRUE(is_ok(store_->history().lease(leases[0])));
    EXPECT_EQ(uploaded_index()->leases, leases);
    EXPECT_LT(uploaded_index()->version, store_->index()->version);
    EXPECT_EQ(store_->remote().remote_consistent_lsn(), wal_[9].lsn);
    return Status();
  };
  EXPECT_TRUE(is_ok(store_->remote().upload()));
  objects_->before = nullptr;
  EXPECT_EQ(uploaded_index()->leases, leases);
  EXPECT_EQ(uploaded_index()->disk_consistent_lsn, wal_[19].lsn);
}

TEST_F(StoreJobs, EditFilesAreCopiedOnceAndRemovedWhenUnlisted) {
  options_.scheduler = nullptr;
  options_.inline_index_bytes = 300;
  start();
  const TimelineId id = store_->timeline_id();
  WarmCopy copy(real_disk(), dir_.path() / "copy");
  std::atomic<size_t> puts = 0, gets = 0;
  objects_->before = [&](MemoryStore::Operation operation, std::string_view key) {
    puts += operation == MemoryStore::Operation::kPut && key.contains(EditFile::kNamePrefix);
    gets += operation == MemoryStore::Operation::kGet && key.contains(EditFile::kNamePrefix);
    return Status();
  };
  for (uint64_t end = 20, bytes = 0; end < 300; end += 20) {
    compact_and_upload_upto(end);
    ASSERT_TRUE(is_ok(copy.download({4096, {{id, {store_->index()->version, {}}}}}, *options_.remote, 1 << 20, bytes)));
    for (const auto& dir : {copy.timeline_dir(id), dir_.path() / "timelines" / to_string(id)}) {
      IndexFiles files;
      ASSERT_EQ(read_index(*real_disk(), dir, &files), *store_->index());
      ASSERT_EQ(real_disk()->list_dir(dir)->size(), files.edit_files.size() + 1);
    }
  }
  objects_->before = nullptr;
  EXPECT_EQ(gets.load(), puts.load());
  EXPECT_LT(objects(EditFile::kNamePrefix), puts.load());
  EXPECT_EQ(fsck(*options_.remote)->unreferenced_layers, 0u);
}

TEST_F(StoreJobs, ALostEditFileIsReportedAndRepaired) {
  options_.scheduler = nullptr;
  options_.inline_index_bytes = 300;
  start();
  compact_and_upload_upto(50);
  const TimelineId id = store_->timeline_id();
  const IndexVersion damaged = store_->index()->version;
  ASSERT_TRUE(is_ok(remove_objects(*objects_, options_.remote->layer_prefix(id) + "edits.")));
  EXPECT_TRUE(fsck(*options_.remote)->problems.at(0).contains("is missing or damaged"));
  ASSERT_TRUE(is_ok(store_->remote().repair(options_.remote->index_key(id, damaged))));
  EXPECT_TRUE(fsck(*options_.remote)->problems.empty());
  EXPECT_EQ(options_.remote->get_index(id, damaged).error().code, ErrorCode::kNotFound);

  const TimelineIndex expected = *store_->index();
  ASSERT_TRUE(
      remove_edit_files(*real_disk(), dir_.path() / "timelines" / to_string(id), [](const auto&) { return false; }));
  restart();
  EXPECT_EQ(store_, nullptr);
  ASSERT_TRUE(is_ok(tenant_->attach(TenantStore::AttachMode::kOnlyIfOwner)));
  EXPECT_EQ(*tenant_->members()[0].store->index(), expected);
}

TEST_F(StoreJobs, APromotionCopiesSeveralLayersAtOnce) {
  const auto copies = std::make_shared<std::atomic<int>>(0);
  objects_->before = [copies](MemoryStore::Operation operation, std::string_view key) {
    if (operation != MemoryStore::Operation::kPut || !key.contains("/layers/02")) return Status();
    ++*copies;
    EXPECT_TRUE(eventually([&] { return *copies >= 3; }));
    return Status();
  };
  start();
  for (const size_t end : {10, 20, 30}) flush_upto(end);
  EXPECT_TRUE(is_ok(tenant_->promote(branch(2)->timeline_id(), [] {})));
  EXPECT_EQ(*copies, 3);
}

TEST_F(StoreJobs, LocalDamageIsRepairedAndFsckReportsRemoteDamage) {
  options_.scheduler = nullptr;
  start();
  flush_upto(30);
  ASSERT_TRUE(is_ok(store_->remote().upload()));
  EXPECT_TRUE(fsck(*options_.remote)->problems.empty());
  const std::string name = layer_name(store_->index()->layout.layers()[0]),
                    key = options_.remote->layer_prefix(store_->timeline_id()) + name;
  const std::filesystem::path path = dir_.path() / "timelines" / to_string(store_->timeline_id()) / "layers" / name;
  const Bytes good = *objects_->get(key);
  Bytes bad = good;
  bad[150] ^= std::byte{1};
  ASSERT_TRUE(is_ok(real_disk()->replace_file(path, bad)));
  ASSERT_TRUE(is_ok(objects_->put(key, bad, PutMode::kReplace)));
  EXPECT_EQ(reader_->read_all(wal_[29].lsn).error().code, ErrorCode::kCorrupt);
  EXPECT_TRUE(std::filesystem::exists(path))
      << "the damaged local file must remain, because the copy in the object store is damaged too";
  EXPECT_TRUE(fsck(*options_.remote)->problems.at(0).contains(name));

  ASSERT_TRUE(is_ok(objects_->put(key, good, PutMode::kReplace)));
  EXPECT_TRUE(reads(29));
  EXPECT_TRUE(real_disk()->read_all(path).value_or(good) == good);
}

TEST_F(StoreJobs, ALayerStaysInTheStoreWhileAReaderHasIt) {
  options_.scheduler = nullptr;
  start();
  flush_upto(10);
  ASSERT_TRUE(is_ok(store_->remote().upload()));
  auto held = store_->index();
  ASSERT_TRUE(is_ok(store_->compactor().run_job({.compact_upto_lsn = Lsn::max()})));
  ASSERT_TRUE(is_ok(store_->remote().upload()));
  EXPECT_EQ(objects(), 2u);
  held.reset();
  ASSERT_TRUE(is_ok(store_->remote().upload()));
  EXPECT_EQ(objects(), 1u);
}

TEST_F(StoreJobs, ChangesOfTheSettingsLeaveFourObjects) {
  options_.scheduler = nullptr;
  start();
  const size_t others = objects_->list("")->size();
  for (int days = 1; days <= 20; ++days) ASSERT_TRUE(is_ok(tenant_->write_config(as_bytes(std::to_string(days)))));
  EXPECT_EQ(objects_->list("")->size(), others + 4);
  EXPECT_EQ(as_text(tenant_->read_config().value()), "20");
}

TEST_F(StoreJobs, AnUnexpectedlyEmptyObjectStoreGetsUploadsOnlyAfterAnExplicitAttach) {
  options_.scheduler = nullptr;
  start();
  ASSERT_TRUE(is_ok(tenant_->write_config(as_bytes("90 days"))));
  flush_upto(10);
  ASSERT_TRUE(is_ok(remove_objects(*objects_, "")));
  EXPECT_FALSE(store_->remote().upload());
  store_->remote().evict();
  EXPECT_GT(store_->stats().resident_bytes, 0u);
  restart();
  EXPECT_FALSE(tenant_->attach(TenantStore::AttachMode::kOnlyIfOwner));
  EXPECT_TRUE(objects_->list("")->empty());
  ASSERT_TRUE(is_ok(tenant_->attach(TenantStore::AttachMode::kTakeOver)));
  EXPECT_TRUE(is_ok(store_->remote().upload()));
  EXPECT_EQ(as_text(*tenant_->read_config()), "90 days");
  store_->remote().evict();
  ASSERT_TRUE(is_ok(remove_objects(*objects_, "")));
  restart();
  EXPECT_FALSE(tenant_->attach(TenantStore::AttachMode::kTakeOver))
      << "the attach must fail, because the previous object store has the only copy of the evicted layers";
}

TEST_F(StoreJobs, ARestoredIndexDoesNotOvertakeAnUnavailableObjectStore) {
  options_.scheduler = nullptr;
  start();
  const std::filesystem::path index = dir_.path() / "timelines" / to_string(store_->timeline_id()) / "index";
  const Bytes backup = *real_disk()->read_all(index);
  flush_upto(50);
  ASSERT_TRUE(is_ok(store_->remote().upload()));
  ASSERT_TRUE(is_ok(real_disk()->replace_file(index, backup)));
  restart();
  written_ = 0;
  for (size_t end = 2; end < 10; ++end) flush_upto(end);
  restart();
  ASSERT_TRUE(is_ok(tenant_->attach(TenantStore::AttachMode::kOnlyIfOwner)));
  EXPECT_EQ(tenant_->members()[0].store->disk_consistent_lsn(), wal_[49].lsn);
}

TEST_F(StoreJobs, ALateTombstoneOfTheEarlierOwnerDeletesNothing) {
  options_.scheduler = nullptr;
  start();
  restart();
  ASSERT_TRUE(is_ok(TenantStore(dir_.path(), options_, "b").attach(TenantStore::AttachMode::kTakeOver)));
  ASSERT_TRUE(is_ok(objects_->put(options_.remote->index_key(store_->timeline_id(), {1, RemoteObjects::kTombstone}), {},
                                  PutMode::kIfAbsent)));
  EXPECT_FALSE(options_.remote->list()->at(store_->timeline_id()).is_deleted());
}

TEST_F(StoreJobs, AFullDiskIsFreedByUploadingAndEvictingLayers) {
  const auto disk = std::make_shared<FaultDisk>(0);
  options_.disk = disk;
  options_.scheduler = nullptr;
  start();
  flush_upto(10);
  disk->set_full(true);
  restart();
  ASSERT_TRUE(is_ok(tenant_->attach(TenantStore::AttachMode::kOnlyIfOwner)));
  EXPECT_FALSE(store_->remote().upload());
  EXPECT_EQ(store_->stats().resident_bytes, 0u);
}

TEST_F(StoreJobs, AFailedJobIsRetriedAfterABackoff) {
  const auto disk = std::make_shared<FaultDisk>(0);
  const auto now = std::make_shared<std::atomic<UnixSeconds>>(1000);
  options_.clock = [now] { return now->load(); };
  options_.disk = disk;
  options_.remote = nullptr;
  start();
  disk->before_read([] { return fail(ErrorCode::kIo, "a bad cable"); });
  // Write more level 0 files than level0_files_max allows. Flushes must not wait for compaction while it fails.
  for (size_t end = 2; end < 20; ++end) write_upto(end);
  ASSERT_TRUE(eventually([&] { return store_->stats().level0_layers == 18; }));
  EXPECT_EQ(options_.counters->job_errors, 1u);
  disk->before_read(nullptr);
  *now += 2;
  EXPECT_TRUE(eventually([&] { return store_->stats().level0_layers == 0; }));
  // Set the clock back, as if it had been ahead so far. The times saved in the index then lie in the future.
  *now = 500;
  ASSERT_TRUE(is_ok(store_->history().clamp_future_samples()));
  EXPECT_EQ(store_->index()->samples.back().time, 500);
}

// Regression found by the model test: after an index was downloaded, its `layers` directory was created only when the
// store was opened. A power loss during the first flush could then keep the index but lose that directory.
TEST_F(StoreJobs, ADownloadedIndexGetsALayersDirectory) {
  options_.scheduler = nullptr;
  start();
  for (int i = 0; i < 20; ++i) {
    const auto machine = std::make_shared<model::Machine>(simulation_);
    options_.disk = machine;
    options_.remote = std::make_shared<RemoteTenant>(objects_, TenantId());
    ASSERT_TRUE(is_ok(machine->make_dirs("timelines")));
    ASSERT_TRUE(is_ok(TenantStore("", options_, "a").attach(TenantStore::AttachMode::kOnlyIfOwner)));
    machine->drop_unsynced();
    ASSERT_TRUE(machine->exists("timelines/" + to_string(store_->timeline_id()) + "/layers"));
  }
}

// Regression found by the model: a process was killed after renaming its index, the next process reported that index as
// durable, and then the power failed.
TEST_F(StoreJobs, WithoutAnObjectStoreTheIndexThatIsOpenedIsDurable) {
  options_.scheduler = nullptr;
  options_.remote = nullptr;
  for (int i = 0; i < 20; ++i) {
    const auto machine = std::make_shared<model::Machine>(simulation_);
    options_.disk = machine;
    ASSERT_TRUE(is_ok(machine->make_dirs("t/layers")));
    ASSERT_TRUE(is_ok(machine->replace_file("t/next", encode_timeline_index({TimelineId{{1}}, Lsn(8), Lsn(16)}))));
    ASSERT_TRUE(is_ok(machine->rename("t/next", "t/index")));
    ASSERT_TRUE(is_ok(TimelineStore::open("t", nullptr, options_)));
    machine->drop_unsynced();
    ASSERT_TRUE(machine->exists("t/index"));
  }
}

TEST_F(StoreJobs, LayersThatAnEarlierOwnerMayReadSurviveARestart) {
  options_.scheduler = nullptr;
  start();
  flush_upto(30);
  ASSERT_TRUE(is_ok(store_->remote().upload()));
  ASSERT_TRUE(is_ok(store_->compactor().run_job({Lsn::max()})));
  ASSERT_TRUE(is_ok(RemoteTenant(objects_, TenantId()).claim({2, "b"})));
  const auto objects_after_a_start = [&] {
    restart();
    EXPECT_TRUE(tenant_->attach(TenantStore::AttachMode::kTakeOver) && store_->remote().upload());
    return objects();
  };
  const size_t with_replaced = objects_after_a_start();
  EXPECT_EQ(objects_after_a_start(), with_replaced);
  options_.clock = [later = options_.clock() + kHandoverPeriod] { return later; };
  EXPECT_EQ(objects_after_a_start(), with_replaced - 1);
}

TEST_F(StoreJobs, AnArchivedTimelineHasNoJobsAndFlushesThoughLevel0IsFull) {
  const auto scheduler = std::exchange(options_.scheduler, nullptr);
  start();
  for (size_t end = 2; end < 15; ++end) flush_upto(end);
  ASSERT_TRUE(is_ok(store_->remote().archive()));
  EXPECT_EQ(store_->compactor().run_job({Lsn::max()}), false);
  options_.scheduler = scheduler;
  restart();
  store_->set_interpreter(&readers_.emplace_back(*store_, model::Bug::kNone, [] { return true; }));
  write_upto(20);
  EXPECT_TRUE(eventually([&] { return store_->stats().level0_layers == 0; }));
}

TEST_F(StoreJobs, APromotionLeavesABranchArchivedAndIsRefusedBesideASiblingThatCannotUpload) {
  options_.scheduler = nullptr;
  start();
  flush_upto(10);
  const auto heir = branch(2);
  ASSERT_TRUE(is_ok(heir->remote().archive()));
  store_ = branch(3);
  flush_upto(20);
  std::filesystem::remove_all(dir_.path() / "timelines" / to_string(store_->timeline_id()) / "layers");
  EXPECT_EQ(tenant_->promote(heir->timeline_id(), [] {}).error().code, ErrorCode::kCorrupt);
  EXPECT_TRUE(is_ok(tenant_->check_gc_allowed()));
  ASSERT_TRUE(tenant_->remove(store_->timeline_id()) && tenant_->finish_removals());
  ASSERT_TRUE(is_ok(tenant_->promote(heir->timeline_id(), [] {})));
  EXPECT_TRUE(tenant_->members().back().store->index()->is_archived());
}

// Regression: a promotion attaches the tenant again, which lists its layers in the object store. Other timelines keep
// running, and may remove an unreferenced layer just after it was listed. That must not fail the attach.
TEST_F(StoreJobs, ALayerRemovedAfterTheListingDoesNotFailTheAttach) {
  options_.scheduler = nullptr;
  start();
  flush_upto(6);
  ASSERT_TRUE(is_ok(store_->remote().upload()));
  ASSERT_TRUE(is_ok(tenant_->reopen(branch(2)->timeline_id(), std::nullopt)));
  int size_requests = 0;
  objects_->before = [&](MemoryStore::Operation operation, std::string_view) -> Status {
    return operation == MemoryStore::Operation::kSize && ++size_requests == 1
               ? fail(ErrorCode::kNotFound, "removed meanwhile")
               : Status();
  };
  EXPECT_TRUE(is_ok(tenant_->attach(TenantStore::AttachMode::kOnlyIfOwner)));
  objects_->before = nullptr;
  EXPECT_GE(size_requests, 1);
}

TEST_F(StoreJobs, LongEachFlippedBitOfALayerIsRepairedOrReportedWithTheFileName) {
  options_.scheduler = nullptr;
  start();
  flush_upto(6);
  ASSERT_TRUE(is_ok(store_->remote().upload()));
  const std::string name = layer_name(store_->index()->layout.layers()[0]);
  const std::string key = options_.remote->layer_prefix(store_->timeline_id()) + name;
  const Bytes good = *objects_->get(key);
  for (size_t bit = 0; bit < 8 * good.size(); bit += kSanitized ? 101 : 1) {
    Bytes bad = good;
    bad[bit / 8] ^= std::byte(1u << bit % 8);
    ASSERT_TRUE(
        real_disk()->replace_file(dir_.path() / "timelines" / to_string(store_->timeline_id()) / "layers" / name, bad));
    ASSERT_TRUE(objects_->put(key, bad, PutMode::kReplace));
    restart();
    reader_ = std::make_unique<model::ToyReader>(*store_, model::Bug::kNone, [] { return true; });
    const Result<model::Database> read = reader_->read_all(wal_[5].lsn);
    ASSERT_TRUE(read ? *read == wal_[5].after : read.error().message.contains(name)) << "bit " << bit;
    ASSERT_TRUE(objects_->put(key, good, PutMode::kReplace));
    ASSERT_TRUE(reads(5)) << "bit " << bit;
  }
  std::printf("%zu bits\n", 8 * good.size());
}

TEST(Claim, MatchesTheSpecificationAndDetectsEveryFlippedBit) {
  Bytes claim = encode_claim({.owner = "5d2c/1"}, 0x1234);
  EXPECT_EQ(as_text(claim), "helium claim 1\nowner 5d2c/1\nnonce 0000000000001234\ncrc32c 51d42e32\n");
  EXPECT_EQ(decode_claim(claim)->owner, "5d2c/1");
  EXPECT_EQ(decode_claim(claim)->assignment, 0u);
  claim = encode_claim({.owner = "5d2c/1", .assignment = 0x1'0000'0002}, 0x1234);
  EXPECT_EQ(as_text(claim),
            "helium claim 1\nowner 5d2c/1\nnonce 0000000000001234\nassignment 0000000100000002\ncrc32c 96b4795b\n");
  EXPECT_EQ(decode_claim(claim)->owner, "5d2c/1");
  EXPECT_EQ(decode_claim(claim)->assignment, 0x1'0000'0002u);
  for (size_t bit = 0; bit < 8 * claim.size(); ++bit) {
    claim[bit / 8] ^= std::byte(1u << bit % 8);
    EXPECT_FALSE(decode_claim(claim)) << bit;
    claim[bit / 8] ^= std::byte(1u << bit % 8);
  }
}

}  // namespace
}  // namespace helium::layer
