#include "control/merges/merge_base.h"

#include <gtest/gtest.h>

namespace helium::merges {
namespace {

class MergeBases : public testing::Test {
 protected:
  jobs::State at(TimelineId timeline, uint64_t lsn) const { return {tenant_.id, timeline, Lsn(lsn)}; }
  TimelineId add(std::optional<TimelineId> ancestor, uint64_t lsn) {
    const TimelineId id{{static_cast<uint8_t>(tenant_.timelines.size() + 1)}};
    tenant_.timelines.push_back({.id = id, .ancestor_id = ancestor, .start_lsn = Lsn(lsn)});
    tenant_.timelines.back().branch.id = to_string(id);
    return id;
  }
  void merge(const std::string& id, TimelineId source, uint64_t lsn, TimelineId target) {
    records_.push_back(
        {id, to_string(source), to_string(target), "db", at(source, lsn), add(source, lsn), std::ssize(records_) + 1});
  }
  // Returns "REQUEST@LSN" for the newest states of the two timelines.
  std::string base(TimelineId source, std::set<std::string> in_source, TimelineId target,
                   std::set<std::string> in_target) const {
    const jobs::State a = at(source, 1000), b = at(target, 1000);
    const MergeBase found =
        choose_merge_base(tenant_, records_, a, in_source, b, in_target, *jobs::find_fork(tenant_, a, b));
    return found.request_id + "@" + std::to_string(found.state.lsn.bytes());
  }

  state::TenantConfig tenant_;
  std::vector<MergeRecord> records_;
  const TimelineId main_ = add(std::nullopt, 1), dev_ = add(main_, 100);
};

TEST_F(MergeBases, TheLatestMergeInEitherDirectionIsTheBase) {
  EXPECT_EQ(base(dev_, {}, main_, {}), "@100");
  merge("a", dev_, 200, main_);
  EXPECT_EQ(base(dev_, {}, main_, {"a"}), "a@200");
  EXPECT_EQ(base(main_, {"a"}, dev_, {}), "a@200");
  merge("b", main_, 150, dev_);
  EXPECT_EQ(base(dev_, {"b"}, main_, {"a"}), "b@150");
  merge("c", dev_, 300, main_);
  EXPECT_EQ(base(main_, {"a", "c"}, dev_, {"b"}), "c@300");
}

TEST_F(MergeBases, ARestoreOfTheTargetRestoresTheBase) {
  merge("a", dev_, 200, main_);
  merge("b", dev_, 300, main_);
  EXPECT_EQ(base(dev_, {}, add(main_, 250), {"a"}), "a@200");
}

TEST_F(MergeBases, ARestoredSourceOrItsChildSharesOnlyAPartOfTheMergedHistory) {
  merge("a", dev_, 200, main_);
  EXPECT_EQ(base(add(dev_, 160), {}, main_, {"a"}), "a@160");
}

TEST_F(MergeBases, MergesFromBeforeAResetDoNotCount) {
  merge("a", dev_, 200, main_);
  merge("b", main_, 300, dev_);
  EXPECT_EQ(base(add(main_, 400), {"a"}, main_, {"a"}), "@400");
}

TEST_F(MergeBases, AForgedRowHasNoEffect) {
  merge("a", add(main_, 50), 200, main_);
  EXPECT_EQ(base(dev_, {"a", "unknown"}, main_, {"a", "unknown"}), "@100");
}

TEST_F(MergeBases, OnlyTheNewestSnapshotsOfExistingBranchesAreRetained) {
  for (uint64_t i = 0; i <= kSnapshotsPerPair; ++i) merge(std::to_string(i), dev_, 200 + i, main_);
  const Retention retention = plan_retention(tenant_, records_);
  EXPECT_EQ(retention.snapshots.size(), kSnapshotsPerPair);
  EXPECT_FALSE(retention.snapshots.contains(records_.front().snapshot));
  EXPECT_TRUE(retention.obsolete_records.empty());

  tenant_.find_timeline(dev_)->branch.is_purging = true;
  EXPECT_TRUE(plan_retention(tenant_, records_).snapshots.empty());
  EXPECT_EQ(plan_retention(tenant_, records_).obsolete_records.size(), records_.size());
}

}  // namespace
}  // namespace helium::merges
