// Goal: test the pageserver's part of the storage engine: retention periods, copied databases, and tenants in an object
// store.
// Method: handmade WAL, and several pageservers in this process that share one in-memory object store. The layer store
// has its own model test in layer/model.

#include <gtest/gtest.h>

#include <future>

#include "common/base/crc32c.h"
#include "pageserver/layer/format/timeline_index.h"
#include "pageserver/testing/fake_safekeeper.h"
#include "pageserver/tenant/history_clock.h"
#include "pageserver/tenant/tenants.h"
#include "pageserver/testing/test_timeline.h"
#include "common/pg/wal/wal_build.h"
#include "common/object_store/memory_store.h"
#include "common/object_store/stored_segment.h"
#include "common/pg/testing.h"
#include "pageserver/recovery/stored_wal_ingest.h"
#include "pageserver/tenant/progress.h"

namespace helium::pageserver {
namespace {

class Window : public TestTimeline {
 protected:
  void forget_all() {
    ASSERT_TRUE(timeline_->checkpoint().has_value());
    ASSERT_TRUE(timeline_->store()->history().advance_gc_cutoff(timeline_->last_record_lsn(), 0).has_value());
    for (Result<bool> more = true; *more;)
      ASSERT_TRUE((more = timeline_->store()->compactor().run_job({Lsn::max(), Lsn::max()})).has_value());
  }
};

TEST_F(Window, ACopyOfACopyOutlivesItsSourcesAndTheirHistory) {
  const auto in = [](uint32_t dbnode) { return pg::RelTag{1663, dbnode, kRel.relnode, kRel.forknum}; };
  const auto copy = [&](uint32_t from, uint32_t to) {
    ingest(RecordBuilder(pg::Rmgr::kDbase, 0x00).main(words({to, 1663, from, 1663})));
  };
  ingest(full_page(in(5), 0, 1));
  ingest(full_page(in(5), 500, 2));  // The blocks in between are zeros.
  copy(5, 6);
  ingest(full_page(in(6), 0, 3));
  copy(6, 7);
  for (const uint32_t dbnode : {5, 6}) ingest(commit_that_drops(1001, in(dbnode)));
  forget_all();
  restart();
  const Lsn end = timeline_->last_record_lsn();
  EXPECT_EQ(fill_of(in(7), 0, end), 3);
  EXPECT_EQ(fill_of(in(7), 250, end), 0);
  EXPECT_EQ(fill_of(in(7), 500, end), 2);
  ingest(commit_that_drops(1002, in(7)));
  forget_all();
  EXPECT_TRUE(timeline_->store()->index()->retention.points.empty());
}

TEST_F(Window, AStandbysLeaseOutlivesARestartAndThenExpires) {
  const Lsn leased = ingest(commit(1001)), end = ingest(commit(1002));
  EXPECT_TRUE(timeline_->lease_to_standby("reports", {leased, 600}).value()) << "the first lease needs an upload";
  const auto saved = timeline_->store()->index()->version;
  EXPECT_FALSE(timeline_->lease_to_standby("reports", {leased, 601}).value());
  EXPECT_EQ(timeline_->store()->index()->version, saved) << "a renewal a second later writes no index";
  restart();
  ASSERT_TRUE(timeline_->advance_gc_cutoff(end, 600).has_value());
  EXPECT_EQ(timeline_->oldest_lsn(), leased);
  ASSERT_TRUE(timeline_->advance_gc_cutoff(end, 601).has_value());
  EXPECT_EQ(timeline_->oldest_lsn(), end);
  EXPECT_TRUE(timeline_->store()->index()->standby_leases.empty());
}

TEST_F(Window, ABranchOfABranchThatIsRoundedDownIntoTheRootKeepsItsPages) {
  ingest(full_page(kRel, 0, 1));
  const Lsn position = ingest(commit(1001)), no_position = ingest(full_page(kRel, 0, 2));
  const auto kid = branch(timeline_, *timeline_->branch_point(no_position, Timeline::Rounding::kExact), "kid");
  const auto leaf = branch(kid, {position}, "leaf");
  ingest(full_page(kRel, 0, 3));
  forget_all();
  timeline_ = leaf;
  EXPECT_EQ(fill_of(kRel, 0, position), 1);
}

TEST_F(Window, StaysWhileItIsVerified) {
  auto history_pin = timeline_->pin_history();
  EXPECT_EQ(timeline_->advance_gc_cutoff(Lsn::max(), 0).error().code, ErrorCode::kUnavailable);
  history_pin.reset();
  EXPECT_TRUE(timeline_->advance_gc_cutoff(Lsn::max(), 0).has_value());
}

TEST_F(Window, IngestResumesAfterItsStateWasReleased) {
  const Lsn before = ingest(full_page(kRel, 0, 1));
  timeline_->release_ingest_state();
  EXPECT_EQ(*timeline_->start_ingest(), before);
  EXPECT_EQ(fill_of(kRel, 0, ingest(full_page(kRel, 1, 2))), 1);
}

TEST_F(Window, ASizeLimitShortensRetentionButNotBelowAnHour) {
  const std::vector<layer::LsnAndTime> samples{{Lsn(100), 0}, {Lsn(200), 5000}, {Lsn(300), 9000}, {Lsn(400), 10'000}};
  EXPECT_EQ(retention_start_lsn({}, samples, 10'000), Lsn());
  EXPECT_EQ(retention_start_lsn({5001, 0}, samples, 10'000), Lsn(100));
  EXPECT_EQ(retention_start_lsn({0, 0}, samples, 10'000), Lsn(400));
  EXPECT_EQ(retention_start_lsn({.pitr_max_bytes = 201}, samples, 10'000), Lsn(100));
  EXPECT_EQ(retention_start_lsn({.pitr_max_bytes = 1}, samples, 10'000), Lsn(200));
}

TEST_F(Window, AClockThatJumpsAheadCostsADayAtMost) {
  constexpr layer::UnixSeconds kNow = 1'800'000'000, kWrong = kNow + 1'000'000'000;
  const Clock::time_point start;
  HistoryClock running(*real_disk(), dir_ / "clock");
  EXPECT_EQ(running.read(kNow, start), kNow);
  EXPECT_EQ(running.read(kWrong, start + std::chrono::seconds(60)), kNow + 120);
  for (int run_number = 0; run_number < 3; ++run_number)
    EXPECT_EQ(HistoryClock(*real_disk(), dir_ / "clock").read(kWrong, start), kNow + 86'400);
  EXPECT_EQ(HistoryClock(*real_disk(), dir_ / "clock").read(kNow + 500, start), kNow + 500);
}

// Pageserver "a" starts with a timeline that was created without an object store.
class Owners : public TestTimeline {
 protected:
  void SetUp() override {
    TestTimeline::SetUp();
    first_ = ingest(full_page(kRel, 0, 7));
    ASSERT_TRUE(timeline_->checkpoint().has_value());
    timeline_.reset();
    objects_->before = [this](MemoryStore::Operation operation, std::string_view key) -> Status {
      if (is_away_) return fail(ErrorCode::kUnavailable, "away");
      return key.starts_with("wal/") && on_wal_ ? on_wal_(operation) : Status();
    };
    options_.data_dir = dir_ / "a";
    options_.object_store = objects_;
    options_.timeline = options();
    ASSERT_TRUE(Tenant::make_dir(options_, tenant_).has_value());
    std::filesystem::rename(dir_ / "root", Tenant::dir(options_, tenant_) / "timelines" / to_string(root_id_.timeline));
  }
  std::unique_ptr<Tenants> start(const std::string& name) {
    options_.owner = name;
    options_.data_dir = dir_ / name;
    return *Tenants::open(options_);
  }
  void use(Tenants& tenants) {
    ASSERT_TRUE(
        eventually([&] { return tenants.find(root_id_) && (is_away_ || (*tenants.tenant(tenant_))->config()); }));
    timeline_ = *tenants.find(root_id_);
    ASSERT_TRUE(timeline_->start_ingest().has_value());
  }
  Status publish() {
    HELIUM_TRY(timeline_->checkpoint());
    return timeline_->store()->remote().upload();
  }
  NewTimeline a_branch() const { return {.id = random_id<TimelineId>(), .ancestor_id = root_id_.timeline}; }

  const TenantId tenant_ = root_id_.tenant;
  const std::shared_ptr<MemoryStore> objects_ = std::make_shared<MemoryStore>();
  std::atomic<bool> is_away_{false};
  std::function<Status(MemoryStore::Operation)> on_wal_;
  TenantsOptions options_;
  Lsn first_;
};

TEST_F(Owners, AFormerOwnerStillReadsButNeitherPublishesNorDeletes) {
  const auto a = start("a"), b = start("b");
  use(*a);
  const NewTimeline branch = a_branch();
  ASSERT_TRUE(a->create_timeline(tenant_, branch).has_value());
  ASSERT_TRUE(b->attach_tenant(tenant_).has_value());
  const std::vector<ObjectInfo> before = *objects_->list("");
  const Lsn later = ingest(full_page(kRel, 0, 8));
  EXPECT_EQ(publish().error().code, ErrorCode::kFenced);
  EXPECT_EQ(timeline_->store()->remote().remote_consistent_lsn(), first_);
  EXPECT_EQ(a->create_timeline(tenant_, a_branch()).error().code, ErrorCode::kFenced);
  EXPECT_EQ((*a->tenant(tenant_))->delete_timeline(branch.id).error().code, ErrorCode::kFenced);
  EXPECT_EQ(a->delete_tenant(tenant_).error().code, ErrorCode::kFenced);
  EXPECT_EQ(fill_of(kRel, 0, later), 8);
  ASSERT_TRUE(a->detach_tenant(tenant_).has_value());
  for (const ObjectInfo& object : before) EXPECT_TRUE(objects_->size(object.key).has_value()) << object.key;
  use(*b);
  EXPECT_EQ(fill_of(kRel, 0, first_), 7);
  EXPECT_TRUE(publish().has_value());
}

TEST_F(Owners, AnOwnerKeepsItsFilesUntilItHasReplacedALostEditFile) {
  options_.store.inline_index_bytes = 0;
  options_.store.scheduler = nullptr;
  auto a = start("a");
  use(*a);
  ASSERT_TRUE(publish());
  ASSERT_TRUE((*a->tenant(tenant_))->check_all_in_store());
  const std::vector<ObjectInfo> objects = *objects_->list("tenants/");
  for (const ObjectInfo& each : objects) ASSERT_TRUE(!each.key.contains("/edits.") || objects_->remove(each.key));
  EXPECT_FALSE((*a->tenant(tenant_))->check_all_in_store());
  timeline_.reset();
  a.reset();
  use(*(a = start("a")));
  ASSERT_TRUE(publish());
  EXPECT_TRUE((*a->tenant(tenant_))->check_all_in_store());
}

TEST_F(Owners, AClientOfVersion4GetsNoCompactionDebt) {
  options_.store.limits.level0_files_slow = 0;
  const auto a = start("a");
  use(*a);
  EXPECT_GT(handle_progress(*a, *timeline_, {}).compaction_debt, 0u);
}

// The store has the timeline's current segment and the one after the next, whose upload began before that of the next
// had ended.
TEST_F(Owners, AShortRecoveryNamesItsFirstCause) {
  const auto a = start("a");
  use(*a);
  const WalDir dir(*objects_, root_id_);
  const uint64_t segno = pg::wal_segment_number(first_);
  Bytes segment(pg::kWalSegmentSize);
  ASSERT_TRUE(
      objects_->put(dir.segment_key(segno + 2), compress_segment(segno + 2, segno + 1, segment), PutMode::kReplace));
  const auto recover_from = [&](ByteView object) {
    EXPECT_TRUE(objects_->put(dir.segment_key(segno), object, PutMode::kReplace));
    return ingest_stored_wal(**a->tenant(tenant_), *objects_, root_id_.timeline, {Clock::time_point::max(), true})
        .value()
        .end;
  };
  const auto recover_record = [&](const RecordBuilder& record) {
    pg::testing::StreamWriter writer(first_);
    writer.append_record(record.build(last_start_));
    writer.append_switch();
    std::ranges::copy(writer.wal(), &segment[pg::wal_segment_offset(first_)]);
    return recover_from(compress_segment(segno, segno, segment));
  };
  const RecoveryEnd damaged = recover_from(as_bytes("damaged"));
  EXPECT_TRUE(damaged.lsn == first_ && !damaged.gap_lsn && damaged.record_error.empty());
  const RecoveryEnd refused = recover_record(RecordBuilder(pg::Rmgr::kSmgr, 0x10).main(words({1})));
  EXPECT_TRUE(refused.lsn == first_ && !refused.gap_lsn && !refused.record_error.empty());
  EXPECT_EQ(recover_record(commit(1001)).gap_lsn, pg::wal_segment_start(segno + 1));
}

// WAL segments 1 to 3 are in the object store, the timeline's WAL ends in segment 4, and the retention period is 0.
class ExpiringWal : public Owners {
 protected:
  using Segments = std::set<uint64_t>;
  void SetUp() override {
    Owners::SetUp();
    options_.gc_period = std::chrono::hours(1);
    a_ = start("a");
    use(*a_);
    ASSERT_TRUE((*a_->tenant(tenant_))->change_config(R"({"pitr_interval_seconds": 0})").has_value());
    ASSERT_TRUE(timeline_->announce_history({{7, first_}}).has_value());
    for (const uint64_t segno : {1, 2, 3}) offload(segno);
    next_start_ = pg::wal_segment_start(4) + 40;
    ingest(commit(1001));
  }
  void TearDown() override {
    a_.reset();
    Owners::TearDown();
  }
  void offload(uint64_t segno, bool with_a_record = true) {
    Bytes segment = pg::build_shutdown_checkpoint(pg::wal_segment_start(segno), kStart, {}, 4711, 15).wal;
    if (!with_a_record) segment.resize(pg::kWalLongPageHeader);
    segment.resize(pg::kWalSegmentSize);
    ASSERT_TRUE(
        objects_->put(wal_.segment_key(segno), compress_segment(segno, segno, segment), PutMode::kReplace).has_value());
  }
  void save_slot(const std::string& name, uint64_t segno, bool persistent) {
    Bytes file(200);
    std::ranges::copy(words({0x1051CA1, 0, 2, 184}), file.begin());
    std::ranges::copy(as_bytes(name), file.begin() + 16);
    store<uint32_t>(file.data() + 84, persistent ? 0 : 1);
    store(file.data() + 96, pg::wal_segment_start(segno).bytes() + 800);
    store(file.data() + 4, crc32c(ByteView(file).subspan(8)));
    const auto key = pg::auxiliary_key(test_control_file().mock_authentication_nonce(),
                                       std::as_bytes(std::span(root_id_.timeline.bytes)));
    ingest(RecordBuilder(pg::Rmgr::kLogicalMsg, 0)
               .main(pg::encode_auxiliary_message({"pg_replslot/" + name + "/state", false, file}, key)));
  }
  Status collect(Tenants& tenants) {
    HELIUM_TRY(timeline_->checkpoint());
    return (*tenants.tenant(tenant_))->expire_history(options_.store.clock());
  }
  Segments after_gc() {
    EXPECT_TRUE(collect(*a_).has_value());
    return wal_.list()->segments;
  }

  const WalDir wal_{*objects_, root_id_};
  std::unique_ptr<Tenants> a_;
};

TEST_F(ExpiringWal, ASlotBeingCreatedRetainsWalWhileItsComputeRuns) {
  save_slot("coming", 1, false);
  save_slot("made", 2, true);
  EXPECT_EQ(after_gc(), (Segments{1, 2, 3}));
  ASSERT_TRUE(timeline_->announce_history({{7, first_}, {8, timeline_->last_record_lsn()}}).has_value());
  ingest(commit(1002));
  EXPECT_EQ(after_gc(), (Segments{2, 3}));
  EXPECT_EQ(oldest_required_wal(*timeline_)->needed_by, "slot made");
  save_slot("made", 4, true);
  EXPECT_EQ(after_gc(), (Segments{3}));
  EXPECT_EQ(*wal_.horizon(), (WalHorizon{pg::wal_segment_start(3), 7}));
  EXPECT_EQ(objects_->list(wal_.prefix())->size(), 2u)
      << "the object store must hold one WAL segment and only one horizon object";
}

TEST_F(ExpiringWal, ALogCanBeginInTheRetainedWalAndLaterRunsSkipTheStore) {
  offload(3, false);
  on_wal_ = [](auto operation) {
    return operation == MemoryStore::Operation::kRemove ? fail(ErrorCode::kIo, "no") : Status();
  };
  EXPECT_FALSE(collect(*a_).has_value());
  on_wal_ = {};
  EXPECT_EQ(after_gc(), (Segments{2, 3}));
  on_wal_ = [](auto) -> Status { return fail(ErrorCode::kIo, "it was asked"); };
  EXPECT_TRUE(collect(*a_).has_value());
  ingest(commit(1002));
  EXPECT_TRUE(collect(*a_).has_value());
}

TEST_F(ExpiringWal, AnOwnerThatIsFencedAtTheLastMomentLeavesItToTheNext) {
  const auto b = start("b");
  on_wal_ = [&](auto operation) {
    return operation == MemoryStore::Operation::kPut ? b->attach_tenant(tenant_) : Status();
  };
  EXPECT_EQ(collect(*a_).error().code, ErrorCode::kFenced);
  on_wal_ = {};
  EXPECT_EQ(wal_.list()->segments, (Segments{1, 2, 3}));
  use(*b);
  EXPECT_EQ(timeline_->oldest_lsn(), next_start_)
      << "the GC cutoff must reach the object store before any WAL is deleted";
  EXPECT_TRUE(collect(*b).has_value());
  EXPECT_EQ(wal_.list()->segments, (Segments{3}));
}

TEST_F(Owners, AnUnavailableStoreStopsNeitherReadsNorIngest) {
  is_away_ = true;
  auto a = start("a");
  use(*a);
  const Lsn later = ingest(full_page(kRel, 0, 8));
  EXPECT_EQ(publish().error().code, ErrorCode::kUnavailable);
  EXPECT_EQ(a->create_timeline(tenant_, a_branch()).error().code, ErrorCode::kUnavailable);
  is_away_ = false;
  ASSERT_TRUE(eventually([&] { return timeline_->store()->remote().remote_consistent_lsn() == later; }));
  a.reset();
  std::filesystem::remove_all(dir_ / "a");
  is_away_ = true;
  a = start("a");
  EXPECT_EQ(a->find(root_id_).error().code, ErrorCode::kUnavailable)
      << "the error must be retryable, so that computes wait for the object store";
  is_away_ = false;
  use(*a);
  EXPECT_EQ(fill_of(kRel, 0, later), 8);
}

TEST_F(Owners, ADetachReportsAFailedUploadAndCanBeRepeated) {
  const auto is_full = std::make_shared<std::atomic<bool>>(false);
  objects_->before = [=](auto operation, std::string_view) -> Status {
    if (operation == MemoryStore::Operation::kPut && *is_full) return fail(ErrorCode::kIo, "the store is full");
    return {};
  };
  const auto a = start("a");
  use(*a);
  *is_full = true;
  const Lsn later = ingest(full_page(kRel, 0, 8));
  const Status refused = a->detach_tenant(tenant_);
  ASSERT_FALSE(refused.has_value());
  EXPECT_TRUE(refused.error().message.contains("the store is full")) << refused.error().message;
  *is_full = false;
  ASSERT_TRUE(a->detach_tenant(tenant_).has_value());
  ASSERT_TRUE(a->attach_tenant(tenant_).has_value());
  use(*a);
  EXPECT_EQ(fill_of(kRel, 0, later), 8);
}

TEST_F(Owners, AnUploadOfAllTimelinesPassesOverOneThatIsDeletedMeanwhile) {
  const auto is_held = std::make_shared<std::atomic<bool>>(false),
             is_waiting = std::make_shared<std::atomic<bool>>(false);
  objects_->before = [=, root = to_string(root_id_.timeline)](auto operation, std::string_view key) {
    if (operation == MemoryStore::Operation::kPut && key.contains(root) && *is_held) {
      *is_waiting = true;
      is_held->wait(true);
    }
    return Status();
  };
  const auto a = start("a");
  use(*a);
  const auto tenant = *a->tenant(tenant_);
  NewTimeline branch = a_branch();
  branch.id.bytes.fill(0xFF);  // It is uploaded after the root.
  ASSERT_TRUE(a->create_timeline(tenant_, branch).has_value());
  const auto fork = std::pair(next_start_, last_start_);
  ingest(full_page(kRel, 0, 8));
  std::tie(next_start_, last_start_) = fork;
  timeline_ = *tenant->find(branch.id);
  ASSERT_TRUE(timeline_->start_ingest().has_value());
  ingest(full_page(kRel, 0, 9));

  *is_held = true;
  auto uploaded = std::async(std::launch::async, [&] { return tenant->upload(); });
  EXPECT_TRUE(eventually([&] { return is_waiting->load(); }));
  auto deleted = std::async(std::launch::async, [&] { return tenant->delete_timeline(branch.id); });
  EXPECT_TRUE(eventually([&] { return timeline_->is_closed(); }));
  *is_held = false;
  is_held->notify_all();
  EXPECT_TRUE(deleted.get().has_value());
  const Status result = uploaded.get();
  EXPECT_TRUE(result.has_value()) << result.error().message;
}

TEST_F(Owners, AnUnreadableIndexStopsAllHistoryExpiry) {
  auto a = start("a");
  use(*a);
  const NewTimeline branch = a_branch();
  ASSERT_TRUE(a->create_timeline(tenant_, branch).has_value());
  ASSERT_TRUE(a->detach_tenant(tenant_).has_value());
  const std::string key =
      objects_->list("tenants/" + to_string(tenant_) + "/index/" + to_string(branch.id))->back().key;
  ASSERT_TRUE(objects_->put(key, Bytes(200), PutMode::kReplace).has_value());
  ASSERT_TRUE(a->attach_tenant(tenant_).has_value());
  const auto tenant = *a->tenant(tenant_);
  EXPECT_TRUE(tenant->expire_history(INT32_MAX).error().message.contains(key));
  EXPECT_EQ(tenant->delete_timeline(root_id_.timeline).error().code, ErrorCode::kExists);
  ASSERT_TRUE(tenant->delete_timeline(branch.id).has_value());
  EXPECT_TRUE(tenant->expire_history(INT32_MAX).has_value());
}

TEST_F(Owners, DamagedSettingsAreNotReplacedByTheDefaultRetentionPeriod) {
  std::ofstream(Tenant::dir(options_, tenant_) / "config") << "damaged";
  const auto a = start("a");
  const auto config = [&] { return (*a->tenant(tenant_))->config(); };
  ASSERT_TRUE(eventually([&] { return a->find(root_id_) && config().error().code == ErrorCode::kCorrupt; }));
  EXPECT_FALSE((*a->tenant(tenant_))->change_config(R"({"pitr_max_bytes": 1})"));
  EXPECT_FALSE(config());
  EXPECT_TRUE((*a->tenant(tenant_))->change_config(R"({"pitr_interval_seconds": 5})"));
  EXPECT_TRUE(config() == TenantConfig{5});
}

TEST_F(Owners, MaintenanceReleasesMemoryAndExpiresHistory) {
  options_.memory_bytes = 1;
  options_.gc_period = {};
  const auto a = start("a");
  use(*a);
  ASSERT_TRUE((*a->tenant(tenant_))->change_config(R"({"pitr_interval_seconds": 0})").has_value());
  const Lsn later = ingest(full_page(kRel, 0, 8));
  EXPECT_TRUE(eventually([&] { return timeline_->oldest_lsn() == later; }));
}

}  // namespace
}  // namespace helium::pageserver
