#include "control/features/merges/merge_base.h"

#include <gtest/gtest.h>

#include "control/core/branch_rules.h"
#include "control/core/hidden_snapshots.h"

namespace helium::merges {
namespace {

using Ids = std::set<std::string>;

class MergeGraph : public testing::Test {
 protected:
  jobs::State at(TimelineId timeline, uint64_t lsn) const { return {tenant_.id, timeline, Lsn(lsn)}; }
  TimelineId add(std::optional<TimelineId> ancestor, uint64_t lsn) {
    const TimelineId id{{++timeline_count_}};
    tenant_.timelines.push_back({.id = id, .ancestor_id = ancestor, .start_lsn = Lsn(lsn)});
    tenant_.timelines.back().branch.id = to_string(id);
    return id;
  }
  // `contained` are the merges that the source has at that LSN.
  MergeRecord& merge(const std::string& id, TimelineId source, uint64_t lsn, TimelineId target, Ids contained = {}) {
    const TimelineId snapshot = add(source, lsn);
    tenant_.timelines.back().branch.id = std::string(control::kMergeSnapshotPrefix) + "-" + id;
    return records_.emplace_back(id, to_string(source), to_string(target), "db", target, Lsn(120),
                                 std::ssize(records_) + 1, lineage_of(tenant_, at(source, lsn)), snapshot,
                                 std::move(contained));
  }
  // The merged state is a copy of main at LSN 100, on which a part of the source's changes ends at LSN 110.
  void merge_part(const std::string& id, TimelineId source, uint64_t lsn, TimelineId target) {
    MergeRecord& record = merge(id, add(main_, 100), 110, target);
    record.source_branch_id = to_string(source);
    record.origin = lineage_of(tenant_, at(source, lsn));
  }
  // Restores a root at `lsn`, promotes the new timeline, and purges the old one. Returns the new timeline.
  TimelineId restore_and_promote(TimelineId root, uint64_t lsn) {
    const TimelineId restored = add(root, lsn);
    std::swap(tenant_.find_timeline(root)->branch.id, tenant_.find_timeline(restored)->branch.id);
    std::set<std::string> children;
    for (const state::TimelineConfig& each : tenant_.timelines)
      if (each.ancestor_id == root) children.insert(to_string(each.id));
    control::record_promotion(tenant_, restored, children);
    purge(root);
    return restored;
  }
  void purge(TimelineId id) {
    tenant_.timelines.erase_if([&](const state::TimelineConfig& each) { return each.id == id; });
  }
  MergeBases bases(TimelineId source, Ids in_source, TimelineId target, Ids in_target) const {
    return find_merge_bases(tenant_, records_, {}, {at(source, 1000), in_source}, {at(target, 1000), in_target});
  }
  // Returns "REQUEST@LSN" for each lowest common ancestor of the newest states of the two timelines.
  std::string base(TimelineId source, Ids in_source, TimelineId target, Ids in_target) const {
    std::string text;
    for (const MergeBase& each : bases(source, in_source, target, in_target).lowest)
      text += (text.empty() ? "" : " ") + each.request_id + "@" + std::to_string(each.state.lsn.bytes());
    return text;
  }

  state::TenantConfig tenant_;
  std::vector<MergeRecord> records_;
  uint8_t timeline_count_ = 0;
  const TimelineId main_ = add(std::nullopt, 1), dev_ = add(main_, 100);
};

TEST_F(MergeGraph, TheLatestMergeInEitherDirectionIsTheBase) {
  EXPECT_EQ(base(dev_, {}, main_, {}), "@100");
  merge("a", dev_, 200, main_);
  EXPECT_EQ(base(dev_, {}, main_, {"a"}), "a@200");
  EXPECT_EQ(base(main_, {"a"}, dev_, {}), "a@200");
  merge("b", main_, 150, dev_, {"a"});
  EXPECT_EQ(base(dev_, {"b"}, main_, {"a"}), "b@150");
  merge("c", dev_, 300, main_, {"b"});
  EXPECT_EQ(base(main_, {"a", "c"}, dev_, {"b"}), "c@300");
}

TEST_F(MergeGraph, AChangeThatArrivedThroughAThirdBranchIsInTheBase) {
  const TimelineId staging = add(main_, 100);
  merge("a", dev_, 200, staging).to_target = {.shared_below = 10, .listed = {{"11", "12"}}};
  merge("b", staging, 300, main_, {"a"}).to_target = {.shared_below = 10, .listed = {{"12", "13"}}};
  EXPECT_EQ(base(dev_, {}, main_, {"b"}), "a@200");
  EXPECT_EQ(bases(dev_, {}, main_, {"b"}).lowest[0].to_target, (Identities{10, {{"11", "13"}}}));
}

TEST_F(MergeGraph, AnUnverifiedMergeIsReportedWhileTheBaseArrivesThroughIt) {
  const TimelineId staging = add(main_, 100);
  merge("a", dev_, 200, staging);
  merge("b", staging, 300, main_, {"a"}).outcome = MergeOutcome::kPending;
  EXPECT_EQ(bases(dev_, {}, main_, {}).lowest[0].unverified_request_id, "");
  EXPECT_EQ(bases(dev_, {}, main_, {"b"}).lowest[0].unverified_request_id, "b");
  EXPECT_EQ(bases(main_, {"b"}, dev_, {}).lowest[0].unverified_request_id, "b");
  records_.back().set_committed({.source_to_target = {10, {{"12", "13"}}}});
  EXPECT_EQ(bases(dev_, {}, main_, {"b"}).lowest[0].unverified_request_id, "");
  EXPECT_EQ(bases(dev_, {}, main_, {"b"}).lowest[0].to_target, (Identities{10, {{"12", "13"}}}));
}

TEST_F(MergeGraph, APartialMergeThatMayNotHaveCommittedDoesNotMakeItsBaseUnverified) {
  merge_part("b", dev_, 200, main_);
  MergeRecord& unknown = merge("a", add(records_.back().snapshot, 110), 115, main_);
  unknown.origin = lineage_of(tenant_, at(dev_, 300));
  unknown.outcome = MergeOutcome::kUnknown;
  EXPECT_EQ(base(dev_, {}, main_, {"b"}), "b@110");
  EXPECT_EQ(bases(dev_, {}, main_, {"b"}).lowest[0].unverified_request_id, "");
}

TEST_F(MergeGraph, MergesWithAnUnknownOutcomeDoNotDisplaceTheBase) {
  const TimelineId of_base = merge("a", dev_, 200, main_).snapshot;
  for (uint64_t i = 0; i <= kSnapshotsPerPair; ++i)
    merge("unknown" + std::to_string(i), dev_, 300 + i, main_).outcome = MergeOutcome::kUnknown;
  const std::set<TimelineId> retained = plan_retention(tenant_, records_).snapshots;
  EXPECT_TRUE(retained.contains(of_base));
  EXPECT_TRUE(retained.contains(records_.back().snapshot));
  EXPECT_EQ(retained.size(), kSnapshotsPerPair + 1);
}

TEST_F(MergeGraph, MergesThatCrossLeaveTwoBases) {
  merge("a", dev_, 200, main_);
  merge("b", main_, 150, dev_);
  EXPECT_EQ(base(dev_, {"b"}, main_, {"a"}), "a@200 b@150");
}

TEST_F(MergeGraph, APartOfABranchIsAStateOfItsOwn) {
  merge_part("a", dev_, 200, main_);
  EXPECT_EQ(base(dev_, {}, main_, {"a"}), "a@110");
  EXPECT_EQ(bases(dev_, {}, main_, {"a"}).overlapping_request_id, "");

  const TimelineId staging = add(main_, 100);
  merge_part("b", dev_, 200, staging);
  EXPECT_EQ(bases(staging, {"b"}, main_, {"a"}).overlapping_request_id, "a");
}

TEST_F(MergeGraph, PartialEffectsBelongToTheSideThatHasTheRest) {
  const auto effects = [&](TimelineId source, Ids in_source, TimelineId target, Ids in_target) {
    return bases(source, in_source, target, in_target).lowest.at(0).partial_effects.dump();
  };
  const std::string of_source = R"([{"kind":"move"}])";
  merge_part("a", dev_, 200, main_);
  records_.back().partial_effects.push_back(nlohmann::json::object({{"kind", "move"}}));
  EXPECT_EQ(effects(dev_, {}, main_, {"a"}), of_source);
  EXPECT_EQ(effects(main_, {"a"}, dev_, {}), R"([{"kind":"move","of_target":true}])");

  const TimelineId child = add(dev_, 250), staging = add(main_, 300);
  merge("b", main_, 400, child, {"a"});
  EXPECT_EQ(effects(child, {"b"}, main_, {"a"}), of_source);
  EXPECT_EQ(effects(staging, {"a"}, main_, {"a"}), "[]");
  merge("c", dev_, 300, staging);
  EXPECT_EQ(effects(staging, {"a", "c"}, main_, {"a"}), of_source);
  merge("d", dev_, 400, main_);
  EXPECT_EQ(effects(dev_, {}, main_, {"a", "d"}), "[]");
}

TEST_F(MergeGraph, AMigrationOfASourceWithoutChangesIsAChangeOfTheTarget) {
  merge("a", dev_, 200, main_);
  const TimelineId copy{{1, 1}};  // The search sees it before the source.
  tenant_.timelines.push_back({.id = copy, .ancestor_id = dev_, .start_lsn = Lsn(200)});
  merge("b", copy, 210, main_).origin = lineage_of(tenant_, at(dev_, 200));
  EXPECT_EQ(base(dev_, {}, main_, {"a", "b"}), "a@200");
}

TEST_F(MergeGraph, APartOfABranchOverlapsWithWhatWasMergedIntoThatBranch) {
  const TimelineId staging = add(main_, 100);
  merge("a", dev_, 200, staging);
  merge_part("b", staging, 300, main_);
  records_.back().in_origin = {"a"};
  EXPECT_EQ(bases(dev_, {}, main_, {"b"}).overlapping_request_id, "b");
}

TEST_F(MergeGraph, APartOfABranchOverlapsWithWhatThatBranchHasGotAPartOf) {
  const TimelineId staging = add(main_, 100), child = add(dev_, 150);
  merge_part("a", dev_, 200, staging);
  merge_part("b", staging, 300, main_);
  records_.back().in_origin = {"a"};
  EXPECT_EQ(bases(child, {}, main_, {"b"}).overlapping_request_id, "b");
}

TEST_F(MergeGraph, ARestoreOfTheTargetRestoresTheBase) {
  merge("a", dev_, 200, main_);
  merge("b", dev_, 300, main_);
  EXPECT_EQ(base(dev_, {}, add(main_, 250), {"a"}), "a@200");
}

TEST_F(MergeGraph, PromotionsOfTheTargetKeepItsMerges) {
  merge("a", dev_, 200, main_);
  const TimelineId once = restore_and_promote(main_, 300);
  EXPECT_EQ(base(dev_, {}, once, {"a"}), "a@200");
  const TimelineId twice = restore_and_promote(once, 400);
  EXPECT_EQ(base(dev_, {}, twice, {"a"}), "a@200");
  EXPECT_EQ(base(dev_, {}, add(twice, 250), {"a"}), "a@200");
  EXPECT_EQ(base(dev_, {}, add(twice, 110), {"a"}), "@100");  // That state is from before the merge.
}

TEST_F(MergeGraph, ABaseWithoutASnapshotIsFoundOnThePromotedSource) {
  purge(merge("a", main_, 200, dev_).snapshot);
  const TimelineId promoted = restore_and_promote(main_, 300);
  EXPECT_EQ(base(promoted, {}, dev_, {"a"}), "a@200");
  EXPECT_TRUE(bases(promoted, {}, dev_, {"a"}).lowest[0].state == at(promoted, 200));
}

TEST_F(MergeGraph, APromotedSourceStillHasThePartThatWasMergedFromIt) {
  merge_part("a", main_, 200, dev_);
  EXPECT_EQ(base(restore_and_promote(main_, 300), {}, dev_, {"a"}), "a@110");
}

TEST_F(MergeGraph, TheRecordOfADeletedBranchStaysWhileAPromotedOneHasItsHistory) {
  const TimelineId between = add(main_, 200);
  purge(merge("a", between, 250, dev_).snapshot);
  purge(between);
  restore_and_promote(main_, 300);
  EXPECT_TRUE(plan_retention(tenant_, records_).obsolete_records.empty());
}

TEST_F(MergeGraph, ARestoredSourceOrItsChildSharesOnlyAPartOfTheMergedHistory) {
  merge("a", dev_, 200, main_);
  EXPECT_EQ(base(add(dev_, 160), {}, main_, {"a"}), "@160");
}

TEST_F(MergeGraph, MergesFromBeforeAResetDoNotCount) {
  merge("a", dev_, 200, main_);
  merge("b", main_, 300, dev_, {"a"});
  EXPECT_EQ(base(add(main_, 400), {"a"}, main_, {"a"}), "@400");
}

TEST_F(MergeGraph, ARowWithoutARecordIsReportedWhileChangesOfItsSourceCanArriveAgain) {
  Ids removed{"a", "b", "c", "d"};
  const auto unrecorded = [&](TimelineId source, std::vector<MergeRow> of_source, std::vector<MergeRow> of_main,
                              Ids in_main = {}) {
    return find_merge_bases(tenant_, records_, removed, {at(source, 1000), {}, of_source},
                            {at(main_, 1000), in_main, of_main})
        .lowest.at(0)
        .unrecorded_request_id;
  };
  const MergeRow lost{"a", Lsn(150), at(dev_, 200)};
  EXPECT_EQ(unrecorded(dev_, {}, {lost}), "a");
  EXPECT_EQ(unrecorded(add(dev_, 160), {}, {lost}), "a");
  EXPECT_EQ(unrecorded(dev_, {{"b", Lsn(300), at(main_, 150)}}, {}), "b");
  EXPECT_EQ(unrecorded(add(main_, 120), {}, {lost}), "a");
  EXPECT_EQ(unrecorded(add(main_, 120), {}, {{"c", Lsn(150), at(TimelineId{{8, 8}}, 200)}}), "");
  EXPECT_EQ(unrecorded(add(main_, 400), {lost}, {lost}), "");

  // The source has got a third branch, which could later be merged into the target too.
  const TimelineId gone{{9, 9}};
  EXPECT_EQ(unrecorded(add(main_, 100), {lost}, {}), "a");
  EXPECT_EQ(unrecorded(dev_, {{"c", Lsn(300), at(gone, 200)}}, {}), "");

  // Both sides have got a branch that no longer exists.
  EXPECT_EQ(unrecorded(dev_, {{"c", Lsn(300), at(gone, 200)}}, {{"d", Lsn(150), at(gone, 250)}}), "d");

  merge_part("e", dev_, 300, main_);
  EXPECT_EQ(unrecorded(dev_, {}, {lost, {"e", Lsn(160), at(dev_, 300)}}, {"e"}), "");

  // Nothing tells what the source of a lost record had.
  removed.erase("c");
  EXPECT_EQ(unrecorded(add(main_, 120), {}, {{"c", Lsn(150), at(gone, 200)}}), "c");
  // A fork can be later than the insertion of the row, but earlier than its commit.
  EXPECT_EQ(unrecorded(add(main_, 400), {}, {{"c", Lsn(399), at(gone, 200)}}), "c");
  // A later merge of a part of the same source does not replace it.
  removed.erase("a");
  EXPECT_EQ(unrecorded(dev_, {}, {lost, {"e", Lsn(160), at(dev_, 300)}}, {"e"}), "a");
}

TEST_F(MergeGraph, OnlyAWholeMergePassesALostMergeOn) {
  const TimelineId gone{{9, 9}}, other = add(main_, 100);
  const MergeRow lost{"lost", Lsn(150), at(gone, 200)};
  const auto unrecorded = [&](const Head& source, const Head& target, const Ids& removed = {}) {
    return find_merge_bases(tenant_, records_, removed, source, target).lowest.at(0).unrecorded_request_id;
  };
  const Head main{at(main_, 1000), {}, {lost}}, dev{at(dev_, 1000), {"a"}};
  merge("a", main_, 200, dev_).lost = {"lost"};
  EXPECT_EQ(unrecorded(main, dev), "");
  EXPECT_EQ(unrecorded({at(other, 1000), {}}, dev), "lost");
  // The record was for another name of the database, and has been removed since.
  EXPECT_EQ(unrecorded(main, dev, /*removed=*/{"lost"}), "");
  EXPECT_EQ(unrecorded({at(other, 1000), {}}, dev, /*removed=*/{"lost"}), "lost");

  for (size_t i = 0; i < kRecordsPerPair; ++i) merge(std::to_string(i), main_, 200, dev_);
  EXPECT_TRUE(plan_retention(tenant_, records_).obsolete_records.empty());

  records_.clear();
  merge_part("a", main_, 200, dev_);
  records_.back().lost = {"lost"};
  EXPECT_EQ(unrecorded(main, dev), "lost");
  EXPECT_EQ(unrecorded({at(other, 1000), {}}, dev), "lost");
  // The partial merge has not changed its source.
  EXPECT_EQ(unrecorded({at(add(main_, 160), 1000), {}, {lost}}, main), "");
  EXPECT_EQ(unrecorded(dev, main), "lost");
  EXPECT_EQ(find_merge_bases(tenant_, records_, {}, dev, main).lowest.at(0).lost_in_source, Ids());

  merge_part("b", dev_, 300, other);
  records_.back().lost = {"a"};
  EXPECT_EQ(unrecorded({at(add(main_, 100), 1000), {}}, {at(other, 1000), {"b"}}), "lost");
}

TEST_F(MergeGraph, ARowWithoutARecordDoesNotMoveTheBase) {
  EXPECT_EQ(base(dev_, {"unknown"}, main_, {"unknown"}), "@100");
}

TEST_F(MergeGraph, ARowHasNoEffectInAStateThatDoesNotDescendFromTheTargetOfItsMerge) {
  merge("a", add(main_, 100), 200, main_);
  merge("b", records_[0].merged[0].timeline, 300, main_);
  EXPECT_EQ(base(add(dev_, 500), {"a"}, dev_, {"b"}), "@500");
  EXPECT_EQ(base(add(main_, 120), {"a"}, main_, {"b"}), "@120");
}

TEST_F(MergeGraph, OnlyTheNewestSnapshotsOfExistingBranchesAreRetained) {
  for (uint64_t i = 0; i <= kSnapshotsPerPair; ++i) merge(std::to_string(i), dev_, 200 + i, main_);
  const Retention retention = plan_retention(tenant_, records_);
  EXPECT_EQ(retention.snapshots.size(), kSnapshotsPerPair);
  EXPECT_FALSE(retention.snapshots.contains(records_.front().snapshot));
  EXPECT_TRUE(retention.obsolete_records.empty());

  tenant_.find_timeline(dev_)->branch.is_purging = true;
  EXPECT_TRUE(plan_retention(tenant_, records_).snapshots.empty());
  EXPECT_EQ(plan_retention(tenant_, records_).obsolete_records.size(), records_.size());
}

TEST_F(MergeGraph, TheRecordOfADeletedSourceOrTargetStaysWhileThatHasAChild) {
  const TimelineId staging = add(main_, 100);
  merge("a", dev_, 200, staging);
  for (const TimelineId& each : {dev_, staging}) {
    add(each, 300);
    tenant_.find_timeline(each)->branch.is_purging = true;
    EXPECT_TRUE(plan_retention(tenant_, records_).obsolete_records.empty());
  }
}

TEST_F(MergeGraph, TheRecordsOfADeletedBranchStayIfItWasMergedAgainAfterAResetOfTheTarget) {
  const TimelineId staging = add(main_, 100), after_reset = add(main_, 100);
  merge("a", dev_, 200, staging);
  merge("b", dev_, 200, after_reset).target_branch_id = to_string(staging);
  tenant_.find_timeline(dev_)->branch.is_purging = true;
  EXPECT_TRUE(plan_retention(tenant_, records_).obsolete_records.empty());
}

TEST_F(MergeGraph, TheRecordOfADeletedBranchStaysIfItHasBroughtBackAMergeAfterAResetOfTheTarget) {
  const TimelineId staging = add(main_, 100), child = add(staging, 300), after_reset = add(main_, 100);
  merge("a", dev_, 200, staging);
  merge("b", child, 400, after_reset, {"a"}).target_branch_id = to_string(staging);
  std::swap(tenant_.find_timeline(staging)->branch.id, tenant_.find_timeline(after_reset)->branch.id);
  for (const TimelineId& each : {records_.back().snapshot, child, staging}) purge(each);
  EXPECT_TRUE(plan_retention(tenant_, records_).obsolete_records.empty());
}

TEST_F(MergeGraph, NothingStaysOfADeletedBranchThatWasMergedWithItsParentInBothDirections) {
  merge("a", main_, 150, dev_);
  merge("b", dev_, 300, main_, {"a"});
  tenant_.find_timeline(dev_)->branch.is_purging = true;
  EXPECT_EQ(plan_retention(tenant_, records_).obsolete_records.size(), 2);
}

TEST_F(MergeGraph, TheRecordOfADeletedBranchStaysWhileItsChangesCanArriveAgain) {
  const TimelineId staging = add(main_, 100);
  merge("a", dev_, 200, staging);
  merge("b", dev_, 200, main_);
  tenant_.find_timeline(dev_)->branch.is_purging = true;
  EXPECT_TRUE(plan_retention(tenant_, records_).obsolete_records.empty());
}

}  // namespace
}  // namespace helium::merges
