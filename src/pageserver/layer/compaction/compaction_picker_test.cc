// Goal: each rule yields the job that docs/internals/engine.md describes, and only when it is due.
// Method: hand-built indexes, without files.

#include "pageserver/layer/compaction/compaction_picker.h"

#include <gtest/gtest.h>

#include "pageserver/layer/testing/test_support.h"

namespace helium::layer {
namespace {

class CompactionPickerTest : public ::testing::Test {
 protected:
  static constexpr uint64_t kMb = 1 << 20;
  static constexpr size_t kBlocks = 4;  // index of the partition that holds relation blocks

  // Returns a new layout entry of the given size: a delta that covers the next 100 LSNs, or an image at the current
  // last LSN.
  LayoutEntry next(LayerKind kind, uint64_t megabytes) {
    const Lsn start = index_.disk_consistent_lsn + (kind == LayerKind::kDelta ? 1 : 0);
    if (kind == LayerKind::kDelta) index_.disk_consistent_lsn = start + 99;
    const LayerRange range{kind, index_.layout.partitions[kBlocks].keys,
                           LsnRange(start, index_.disk_consistent_lsn + 1)};
    return {range, LayerDesc{range, 1, random_u64(), megabytes * kMb}, megabytes * kMb};
  }
  void deltas(std::initializer_list<uint64_t> megabytes) {
    for (const uint64_t each : megabytes) index_.layout.insert(next(LayerKind::kDelta, each));
  }
  void image(uint64_t megabytes) { index_.layout.insert(next(LayerKind::kImage, megabytes)); }
  void flush() { index_.layout.level0.push_back(next(LayerKind::kDelta, 1)); }

  // Returns the planned job as text, such as "merge 2-6".
  std::string plan() {
    EXPECT_TRUE(is_ok(index_.layout.check(index_.disk_consistent_lsn)));
    LiveBlocks live;
    live.add(KeyRange::rel_blocks(test_rel(1), 0, static_cast<uint32_t>(live_mb_ * kMb / kPageBytes)));
    const std::optional<JobSpec> job =
        picker_.pick({index_, CompactionLimits(), running_, failed_jobs_, [&] { return &live; }, deep_reads_});
    if (!job) return "none";
    std::string text = to_string(job->kind);
    for (const StackPart& part : job->parts) {
      if (part.begin < part.end) text += " " + std::to_string(part.begin) + "-" + std::to_string(part.end);
    }
    return text;
  }

  TimelineIndex index_{.disk_consistent_lsn = Lsn(100)};
  CompactionPicker picker_;
  ExcludedWork running_, failed_jobs_;
  uint64_t live_mb_ = 60, deep_reads_ = 0;
};

TEST_F(CompactionPickerTest, Level0IsCompactedAtFourFilesOrWhenTheCutoffEntersIt) {
  for (int i = 0; i < 3; ++i) flush();
  EXPECT_EQ(plan(), "none");
  index_.retention.cutoff_lsn = Lsn(101);
  EXPECT_EQ(plan(), "level0");
  index_.retention = {};
  flush();
  EXPECT_EQ(plan(), "level0");
}

TEST_F(CompactionPickerTest, AFullPartitionComesBeforeLevel0UnlessItsJobsFail) {
  deltas({1, 1, 1, 1, 1, 1, 1, 1});
  for (int i = 0; i < 4; ++i) flush();
  EXPECT_EQ(plan(), "merge 0-8");
  failed_jobs_.ranges[index_.layout.partitions[kBlocks].keys.start] = Key::max();
  EXPECT_EQ(plan(), "level0");
}

TEST_F(CompactionPickerTest, AFifthDeltaIsMergedWithThoseOfItsSize) {
  image(60);
  deltas({30, 9, 2, 1});
  EXPECT_EQ(plan(), "none");
  deltas({1});
  EXPECT_EQ(plan(), "merge 3-6");
}

TEST_F(CompactionPickerTest, AnImageIsCreatedWhenItHalvesTheDataThatAReadSearches) {
  image(60);
  deltas({59});
  EXPECT_EQ(plan(), "none");
  deltas({1});
  EXPECT_EQ(plan(), "image");
  image(60);
  index_.disk_consistent_lsn = index_.disk_consistent_lsn + 8;
  EXPECT_EQ(plan(), "none");
  live_mb_ = 30;  // Simulate dropping a table: only 30 MB of blocks still exist.
  picker_.recheck_images(KeyRange::rel_blocks(test_rel(1)));
  EXPECT_EQ(plan(), "image");
}

TEST_F(CompactionPickerTest, ADeepBranchGetsImagesOnceItsReadsHaveCostAsMuch) {
  deep_reads_ = live_mb_ * kMb / kPageBytes - 1;
  EXPECT_EQ(plan(), "none");
  ++deep_reads_;
  EXPECT_EQ(plan(), "image");
}

TEST_F(CompactionPickerTest, LayersUnderAnImageAreDroppedUnlessARetainedPointNeedsThem) {
  image(60);
  deltas({30, 30});
  image(60);  // This 60 MB image is at LSN 300.
  index_.retention.cutoff_lsn = Lsn(299);
  EXPECT_EQ(plan(), "none");
  index_.retention.cutoff_lsn = Lsn(300);
  EXPECT_EQ(plan(), "drop 0-1 1-2 2-3");
  index_.retention.points = {{Lsn(200)}};
  EXPECT_EQ(plan(), "drop 2-3");
  index_.retention.points = {{Lsn(201)}};
  EXPECT_EQ(plan(), "merge 1-3");
  index_.layout.partitions.edit(kBlocks).stack[1].pruned_point_count = 1;
  EXPECT_EQ(plan(), "none");
}

TEST_F(CompactionPickerTest, AMostlyUnusedFileIsRepacked) {
  deltas({10});
  index_.layout.partitions.edit(kBlocks).stack[0].layer->weight = 21 * kMb;
  EXPECT_EQ(plan(), "merge 0-1");
}

TEST_F(CompactionPickerTest, AFileIsNotRepackedWhileItWastesLittleOfTheTimeline) {
  image(live_mb_ = 100);
  deltas({10});
  index_.layout.partitions.edit(kBlocks).stack[1].layer->weight = 21 * kMb;
  EXPECT_EQ(plan(), "none");
}

TEST_F(CompactionPickerTest, OnlyLevel0RunsBesideAJobOnTheSamePartition) {
  deltas({1, 1, 1, 1, 1});
  running_.ranges = {{Key::rel_block(test_rel(1), 5), Key::rel_block(test_rel(1), 6)}};
  EXPECT_EQ(plan(), "none");
  for (int i = 0; i < 4; ++i) flush();
  EXPECT_EQ(plan(), "level0");
  running_ = {.level0 = true};
  EXPECT_EQ(plan(), "merge 0-5");
}

TEST(Samples, StayFewAndNeverMakeAnLsnOlderThanItIs) {
  std::vector<LsnAndTime> samples;
  for (int64_t i = 1; i <= 5000; ++i) add_sample(samples, {Lsn(static_cast<uint64_t>(i)), i});
  EXPECT_EQ(samples.size(), kSamplesMax);
  for (size_t i = 1; i < samples.size(); ++i) {
    ASSERT_EQ(samples[i].lsn.bytes(), static_cast<uint64_t>(samples[i].time));
    ASSERT_LE(samples[i].time - samples[i - 1].time, 30);
  }
  add_sample(samples, {Lsn(6000), 10});  // the clock was set back
  EXPECT_EQ(samples.back().time, 5000);
}

}  // namespace
}  // namespace helium::layer
