// Goal: a member that missed WAL gets the WAL of a running peer, even if a dead peer had more.
// Method: one timeline, peers faked by functions, and a manually advanced clock.

#include "safekeeper/timeline/peer_follower.h"

#include <gtest/gtest.h>

#include "safekeeper/test_support.h"

namespace helium::safekeeper {
namespace {

using test::kStart;

// Tests member 3 of {1, 2, 3}. The other two have WAL of term 5: member 1 has all of it, member 2 only the first
// record.
class PeerFollowerTest : public testing::Test {
 protected:
  void SetUp() override {
    first_ = maker_.record(1000);
    all_ = first_;
    const Bytes second = maker_.record(1000);
    all_.insert(all_.end(), second.begin(), second.end());
    ControlFile control;
    control.safekeeper_id = 3;
    control.id = {random_id<TenantId>(), random_id<TimelineId>()};
    control.pg_version = test::kPgVersion;
    control.system_id = test::kSystemId;
    control.acceptor.membership = {1, {{1, "one", 1, 1}, {2, "two", 2, 2}, {3, "three", 3, 3}}, {}, {}};
    control.acceptor.start_lsn = control.acceptor.commit_lsn = kStart;
    control.flushed_lsn = control.verify_lsn = control.local_start_lsn = kStart;
    ASSERT_TRUE(Timeline::create({}, dir_.path() / "tl", control));
    Environment environment{.time = &time_, .store = nullptr};
    environment.read_peer_history = [this](const HostPort& peer, const TenantTimelineId&, Lsn) -> Result<TermHistory> {
      queried_hosts_.push_back(peer.host);
      if (dead_.contains(peer.host)) return fail(ErrorCode::kUnavailable, "connection refused");
      return TermHistory{{5, kStart}};
    };
    environment.read_peer_wal = [this](const Environment::PeerWalRequest& request,
                                       const Environment::WalConsumer& consume) -> Status {
      if (dead_.contains(request.peer.host)) return fail(ErrorCode::kUnavailable, "connection refused");
      return consume(request.start, ByteView(all_).subspan(request.start - kStart, request.end - request.start));
    };
    auto opened = Timeline::open(environment, dir_.path() / "tl", 3, metrics_);
    ASSERT_TRUE(opened.has_value()) << opened.error().message;
    timeline_ = std::move(*opened);
    ASSERT_TRUE(timeline_->ensure_recovered());
    report_progress(1, all_.size());
    report_progress(2, first_.size());
  }
  void report_progress(uint64_t id, size_t bytes) {
    timeline_->on_peer_progress({.safekeeper_id = id,
                                 .generation = 1,
                                 .filling = false,
                                 .term = 5,
                                 .log_term = 5,
                                 .flush_lsn = kStart + bytes,
                                 .commit_lsn = kStart});
  }
  void run_rounds(int seconds) {
    for (int i = 0; i < seconds; ++i) {
      time_.advance(Age(1000));
      follower_.catch_up_if_lagging(*timeline_);
    }
  }

  test::TempDir dir_;
  test::WalGenerator maker_{kStart};
  Bytes first_, all_;
  std::set<std::string> dead_;
  std::vector<std::string> queried_hosts_;
  ManualTime time_;
  Metrics metrics_;
  std::shared_ptr<Timeline> timeline_;
  PeerFollower follower_{[](uint64_t id) { return HostPort{id == 1 ? "one" : "two", static_cast<uint16_t>(id)}; },
                         time_};
};

TEST_F(PeerFollowerTest, CatchesUpFromTheMostAdvancedPeer) {
  run_rounds(5);
  EXPECT_EQ(timeline_->view().flush_lsn, maker_.end());
  EXPECT_EQ(queried_hosts_, std::vector<std::string>{"one"});
}

TEST_F(PeerFollowerTest, UsesAnotherPeerIfTheMostAdvancedIsDead) {
  dead_ = {"one"};
  run_rounds(6);
  EXPECT_EQ(timeline_->view().flush_lsn, kStart + first_.size());
  // The failed peer is retried later.
  dead_.clear();
  run_rounds(130);
  EXPECT_EQ(timeline_->view().flush_lsn, maker_.end());
}

}  // namespace
}  // namespace helium::safekeeper
