// Goal: term histories stay short however often computes start, and trimming them does not lock out a member that was
// offline.
// Method: three members run on real files with a manually advanced clock. Each compute start consists of an election,
// one record, an exchange of progress between members, and a report that the pageserver has flushed all WAL.

#include <gtest/gtest.h>

#include <set>

#include "safekeeper/test_support.h"
#include "safekeeper/timeline/timeline.h"

namespace helium::safekeeper {
namespace {

using test::kStart;

class HistoryTrimming : public testing::Test {
 protected:
  using Ids = std::set<uint64_t>;
  static constexpr int kStarts = 25;

  void SetUp() override {
    ControlFile control;
    control.id = {random_id<TenantId>(), random_id<TimelineId>()};
    control.pg_version = test::kPgVersion;
    control.system_id = test::kSystemId;
    for (const uint64_t id : all_) control.acceptor.membership.members.push_back({id, "127.0.0.1", 1, 2});
    control.acceptor.start_lsn = control.acceptor.commit_lsn = kStart;
    control.flushed_lsn = control.verify_lsn = control.local_start_lsn = kStart;
    for (const uint64_t id : all_) {
      control.safekeeper_id = id;
      const Environment environment{.time = &clock_, .store = {}};
      const auto dir = dir_.path() / std::to_string(id);
      ASSERT_TRUE(Timeline::create(environment, dir, control));
      auto opened = Timeline::open(environment, dir, id, metrics_);
      ASSERT_TRUE(opened.has_value()) << opened.error().message;
      members_[id] = std::move(*opened);
    }
  }

  // Simulates a compute that is elected, writes one record and exits. `online` must be a majority.
  void start_compute(const Ids& online) {
    ++term_;
    const ProposerId proposer = random_id<ProposerId>();
    std::optional<wire::VoteReply> best;
    for (const uint64_t id : online) {
      const auto vote =
          members_[id]->acceptor().on_vote_request({.generation = 1, .term = term_, .proposer = proposer});
      ASSERT_TRUE(vote.has_value()) << vote.error().message;
      if (!best || vote->flush_lsn > best->flush_lsn) best = *vote;
    }
    ASSERT_EQ(best->flush_lsn, maker_.end());
    TermHistory history = best->history;
    history.push_back({term_, maker_.end()});
    const Bytes record = maker_.record(100);
    wal_.insert(wal_.end(), record.begin(), record.end());
    for (const uint64_t id : online) {
      const auto adopted = members_[id]->acceptor().on_elected(
          {.generation = 1, .term = term_, .proposer = proposer, .history = history});
      ASSERT_TRUE(adopted.has_value()) << id << ": " << adopted.error().message;
      ASSERT_TRUE(members_[id]->acceptor().append({.generation = 1,
                                                   .term = term_,
                                                   .reply_requested = true,
                                                   .start_lsn = adopted->flush_lsn,
                                                   .commit_lsn = maker_.end(),
                                                   .wal = ByteView(wal_).subspan(adopted->flush_lsn - kStart)}));
      EXPECT_EQ(members_[id]->acceptor().flush().commit_lsn, maker_.end());
    }
  }

  // Exchanges progress between the members, advances the clock and runs their background maintenance.
  void run_maintenance(const Ids& online) {
    for (const uint64_t from : online) {
      const TimelineView view = members_[from]->view();
      for (const uint64_t to : online) {
        members_[to]->on_peer_progress({.safekeeper_id = from,
                                        .generation = 1,
                                        .filling = false,
                                        .term = view.term,
                                        .log_term = view.log_term,
                                        .flush_lsn = view.flush_lsn,
                                        .commit_lsn = view.commit_lsn});
      }
    }
    clock_.advance(std::chrono::minutes(1));
    for (const uint64_t id : online) {
      members_[id]->advance_remote_consistent_lsn(maker_.end());
      members_[id]->wal().run_housekeeping();
    }
  }
  size_t longest_history() const {
    size_t longest_history = 0;
    for (const auto& [id, member] : members_)
      longest_history = std::max(longest_history, member->view().history.size());
    return longest_history;
  }

  const Ids all_{1, 2, 3};
  std::map<uint64_t, std::shared_ptr<Timeline>> members_;

 private:
  test::TempDir dir_;
  Metrics metrics_;
  ManualTime clock_;
  uint64_t term_ = 0;
  test::WalGenerator maker_{kStart};
  Bytes wal_;
};

TEST_F(HistoryTrimming, ManyStartsLeaveAShortHistory) {
  for (int i = 0; i < kStarts; ++i) {
    start_compute(all_);
    run_maintenance(all_);
    ASSERT_EQ(longest_history(), 1u) << "start " << i;
  }
}

TEST_F(HistoryTrimming, OfflineMemberCanRejoinAfterTrimming) {
  start_compute(all_);
  run_maintenance(all_);
  for (int i = 0; i < kStarts; ++i) {
    start_compute({1, 2});
    run_maintenance({1, 2});
  }
  EXPECT_EQ(longest_history(), 1u + kStarts) << "the whole history must stay, because offline member 3 needs it";
  start_compute(all_);
  EXPECT_EQ(members_[3]->view().history.size(), 2u + kStarts);
  run_maintenance(all_);
  EXPECT_EQ(longest_history(), 1u);
}

}  // namespace
}  // namespace helium::safekeeper
