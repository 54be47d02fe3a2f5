// Goal: rebuilding a branch from its WAL loses nothing, even if safekeepers lack WAL or the disk is full, and keeps
// what its child branches need.
// Method: Tenants with handmade timelines, a minimal in-process safekeeper, and a disk that can be made full.

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <future>
#include <thread>

#include "common/http/client.h"
#include "pageserver/layer/testing/fault_disk.h"
#include "pageserver/server/api.h"
#include "pageserver/testing/fake_safekeeper.h"
#include "pageserver/format.h"
#include "pageserver/metrics.h"
#include "pageserver/tenant/tenants.h"
#include "pageserver/testing/test_timeline.h"

namespace helium::pageserver {
namespace {

using namespace std::chrono_literals;

class Rebuild : public TestTimeline {
 protected:
  // Creates a root timeline in the directory from which Tenants loads it, and a branch 'kid' at the root's last LSN.
  // The safekeeper has WAL for that branch.
  void SetUp() override {
    TestTimeline::SetUp();
    ASSERT_TRUE(timeline_->announce_history({{1, kStart}}).has_value());
    branch_lsn_ = ingest(commit(1001));
    ASSERT_TRUE(timeline_->checkpoint().has_value());
    timeline_.reset();
    const std::filesystem::path tenant = dir_ / "ps" / "tenants" / to_string(root_id_.tenant);
    std::filesystem::create_directories(tenant / "timelines");
    std::ofstream(tenant / "tenant") << "helium tenant 1\n";
    std::filesystem::rename(dir_ / "root", tenant / "timelines" / to_string(root_id_.timeline));
    TenantsOptions options;
    options.data_dir = dir_ / "ps";
    options.timeline = TestTimeline::options();
    options.store.disk = disk_;
    auto tenants = Tenants::open(options);
    ASSERT_TRUE(tenants.has_value()) << tenants.error().message;
    tenants_ = std::move(*tenants);

    wal_ = {branch_lsn_, last_start_};
    wal_.add(commit(1002));
    // Ingest stores no WalPosition at the end of this record unless one is requested, because it is not a commit.
    middle_ = wal_.add(smgr_create({1663, 5, 20000, pg::Fork::kMain}));
    end_ = wal_.add(commit(1003));
    safekeeper_.set_wal(branch_lsn_, wal_.bytes);
    const auto made =
        tenants_->create_timeline(root_id_.tenant, {.id = kid_.timeline, .ancestor_id = root_id_.timeline});
    ASSERT_TRUE(made.has_value()) << made.error().message;
    ASSERT_EQ((*made)->start_lsn(), branch_lsn_);
  }
  void TearDown() override {
    tenants_.reset();
    TestTimeline::TearDown();
  }
  // Creates a branch of 'kid' at an LSN that 'kid' has not ingested yet.
  void make_leaf() {
    const auto leaf = tenants_->create_timeline(root_id_.tenant, {.id = leaf_.timeline,
                                                                  .ancestor_id = kid_.timeline,
                                                                  .ancestor_start_lsn = middle_,
                                                                  .exact = true,
                                                                  .safekeepers = {safekeeper_.address()}});
    ASSERT_TRUE(leaf.has_value()) << leaf.error().message;
    ASSERT_EQ((*leaf)->start_lsn(), middle_);
  }
  void feed_kid() { tenants_->hint_source(kid_.tenant, kid_.timeline, safekeeper_.address(), end_); }
  bool kid_is_whole() const {
    return eventually([&] {
      const auto kid = tenants_->find(kid_);
      return kid && (*kid)->last_record_lsn() == end_;
    });
  }
  Result<std::vector<TimelineId>> rebuild() {
    return tenants_->rebuild(kid_.tenant, kid_.timeline, {safekeeper_.address()});
  }

  const TenantTimelineId kid_{root_id_.tenant, random_id<TimelineId>()};
  const TenantTimelineId leaf_{root_id_.tenant, random_id<TimelineId>()};
  const std::shared_ptr<layer::FaultDisk> disk_ = std::make_shared<layer::FaultDisk>(0);
  FakeSafekeeper safekeeper_;
  HandMadeWal wal_;  // The WAL of 'kid'.
  Lsn branch_lsn_, middle_, end_;
  std::unique_ptr<Tenants> tenants_;
};

TEST_F(Rebuild, AllTheWalIsReadBeforeAnythingIsDropped) {
  feed_kid();
  ASSERT_TRUE(kid_is_whole());
  const auto before = *tenants_->find(kid_);
  const auto refused = [&](const std::string& reason) {
    const auto rebuilt = rebuild();
    ASSERT_FALSE(rebuilt.has_value());
    EXPECT_EQ(rebuilt.error().code, ErrorCode::kLsnTooOld) << rebuilt.error().message;
    EXPECT_NE(rebuilt.error().message.find(reason), std::string::npos) << rebuilt.error().message;
    EXPECT_EQ(*tenants_->find(kid_), before);
  };
  safekeeper_.set_wal(branch_lsn_, {});  // The safekeeper knows the branch but has none of its WAL.
  refused(fmt::format("its committed WAL ends at {}", to_string(branch_lsn_)));
  safekeeper_.set_wal(branch_lsn_, ByteView(wal_.bytes).first(middle_ - branch_lsn_));
  refused(fmt::format("its committed WAL ends at {}", to_string(middle_)));
  Bytes damaged = wal_.bytes;
  damaged[middle_ - branch_lsn_ - 9] ^= std::byte{1};
  safekeeper_.set_wal(branch_lsn_, damaged);
  refused("has an incorrect checksum");

  safekeeper_.set_wal(branch_lsn_, wal_.bytes);
  const auto rebuilt = rebuild();
  ASSERT_TRUE(rebuilt.has_value()) << rebuilt.error().message;
  EXPECT_TRUE(kid_is_whole());
  EXPECT_NE(*tenants_->find(kid_), before);
  EXPECT_TRUE(before->is_closed());

  tenants_->cancel_rebuilds();
  EXPECT_EQ(rebuild().error().code, ErrorCode::kCanceled);
}

TEST_F(Rebuild, ABranchAtAnUnstoredPositionCanBeRebuilt) {
  make_leaf();
  feed_kid();
  ASSERT_TRUE(kid_is_whole());
  for (int i = 0; i < 5; ++i) {
    const auto rebuilt = rebuild();
    ASSERT_TRUE(rebuilt.has_value()) << rebuilt.error().message;
    EXPECT_EQ(*rebuilt, (std::vector{kid_.timeline, leaf_.timeline}));
    ASSERT_TRUE(kid_is_whole());
    const auto leaf = *tenants_->find(leaf_);
    EXPECT_EQ(leaf->start_ingest().value_or(Lsn()), middle_);
    const auto start = leaf->start_point(middle_);
    EXPECT_TRUE(start.has_value()) << start.error().message;
  }
}

// An endpoint starts while the rebuild is reading the WAL, which may take hours.
TEST_F(Rebuild, ABranchThatAComputeWritesToMeanwhileStays) {
  feed_kid();
  ASSERT_TRUE(kid_is_whole());
  const auto kid = *tenants_->find(kid_);
  safekeeper_.set_silent(true);
  const int requests_before = safekeeper_.stream_requests();
  auto rebuilding = std::async(std::launch::async, [&] { return rebuild(); });
  ASSERT_TRUE(eventually([&] { return safekeeper_.stream_requests() > requests_before; }));
  kid->fence().add_primary(3);
  const Lsn end = wal_.add(commit(1004));
  const Status written = kid->ingest({end_, end, wal_.last_record()});
  ASSERT_TRUE(written.has_value()) << written.error().message;
  safekeeper_.set_silent(false);
  const auto rebuilt = rebuilding.get();
  ASSERT_FALSE(rebuilt.has_value());
  EXPECT_EQ(rebuilt.error().code, ErrorCode::kUnavailable) << rebuilt.error().message;
  EXPECT_EQ(*tenants_->find(kid_), kid);
  EXPECT_FALSE(kid->is_closed());
  EXPECT_EQ(kid->last_record_lsn(), end);
}

TEST_F(Rebuild, ABranchWithAComputeThatHasNotWrittenYetStays) {
  feed_kid();
  ASSERT_TRUE(kid_is_whole());
  const auto kid = *tenants_->find(kid_);
  kid->fence().add_primary(3);
  EXPECT_EQ(rebuild().error().code, ErrorCode::kUnavailable);
  EXPECT_FALSE(kid->is_closed());
  kid->fence().remove_primary(3);
  const auto rebuilt = rebuild();
  EXPECT_TRUE(rebuilt.has_value()) << rebuilt.error().message;
}

TEST_F(Rebuild, AFullDiskLeavesWhatIsThere) {
  make_leaf();
  feed_kid();
  ASSERT_TRUE(kid_is_whole());
  ASSERT_TRUE((*tenants_->find(kid_))->checkpoint().has_value());
  disk_->set_full(true);
  const auto rebuilt = rebuild();
  ASSERT_FALSE(rebuilt.has_value());
  EXPECT_EQ(rebuilt.error().code, ErrorCode::kNoSpace) << rebuilt.error().message;
  ASSERT_TRUE(tenants_->find(kid_).has_value());
  EXPECT_EQ((*tenants_->find(kid_))->disk_consistent_lsn(), end_);
  EXPECT_TRUE(tenants_->find(leaf_).has_value());
  disk_->set_full(false);
  EXPECT_TRUE(rebuild().has_value());
  EXPECT_TRUE(kid_is_whole());
}

// Rebuild requests whose clients have disconnected must not block the management API.
TEST_F(Rebuild, AbandonedRequestsDoNotBlockTheApi) {
  feed_kid();
  ASSERT_TRUE(kid_is_whole());
  const auto metrics = std::make_shared<Metrics>();
  Verifications verifications(*tenants_, metrics);
  http::Server api(metrics->registry());
  add_routes(api, *tenants_, verifications, 1);
  ASSERT_TRUE(api.start({"127.0.0.1", 0}).has_value());
  const HostPort address{"127.0.0.1", api.port()};
  safekeeper_.set_silent(true);
  const std::string path = fmt::format("/v1/tenant/{}/timeline/{}/rebuild", kid_.tenant, kid_.timeline);
  for (int i = 0; i < 5; ++i) (void)http::request(address, "POST", path, "{}", 300ms);
  const auto status = http::expect_ok(http::request(address, "GET", "/v1/status", "", 10s));
  EXPECT_TRUE(status.has_value()) << status.error().message;
  safekeeper_.set_silent(false);
}

}  // namespace
}  // namespace helium::pageserver
