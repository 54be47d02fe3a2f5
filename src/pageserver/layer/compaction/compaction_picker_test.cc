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
        pick_compaction({index_, CompactionLimits(), failed_jobs_, [&] { return &live; }, deep_reads_});
    if (!job) return "none";
    std::string text = to_string(job->kind);
    for (const StackPart& part : job->parts) {
      if (part.begin < part.end) text += " " + std::to_string(part.begin) + "-" + std::to_string(part.end);
    }
    return text;
  }

  TimelineIndex index_{.disk_consistent_lsn = Lsn(100)};
  FailedJobs failed_jobs_;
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
  failed_jobs_.partitions.insert(index_.layout.partitions[kBlocks].keys.start);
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
  index_.layout.partitions[kBlocks].stack[1].pruned_point_count = 1;
  EXPECT_EQ(plan(), "none");
}

TEST_F(CompactionPickerTest, AMostlyUnusedFileIsRepacked) {
  deltas({10});
  index_.layout.partitions[kBlocks].stack[0].layer->weight = 21 * kMb;
  EXPECT_EQ(plan(), "merge 0-1");
}

struct CompactionCost {
  double amplification = 0, pause_gb = 0;  // The latter is the most that is rewritten between two level 0 jobs.
  size_t deltas = 0;
};

// Applies the picker's jobs to the weights of a database under uniform updates of twice its size. With `is_saturated`,
// level 0 is never empty. Each partition stands for several real ones.
CompactionCost cost_of_uniform_updates(uint64_t gigabytes, uint32_t partitions, bool is_saturated) {
  const CompactionLimits limits{.level0_files = 1, .partition_bytes = (gigabytes << 30) / partitions};
  const auto blocks = static_cast<uint32_t>(limits.partition_bytes / kPageBytes);
  TimelineIndex index{.disk_consistent_lsn = Lsn(100)};
  const auto entry = [&](LayerKind kind, uint64_t weight, Lsn lsn) {
    return LayoutEntry{{kind, KeyRange::all(), LsnRange(lsn, lsn + 1)}, std::nullopt, weight};
  };
  index.layout.partitions.clear();
  for (uint32_t i = 0; i < partitions; ++i)
    index.layout.partitions.push_back(
        {{Key::rel_block(test_rel(1), i * blocks), Key::rel_block(test_rel(1), (i + 1) * blocks)},
         {entry(LayerKind::kImage, limits.partition_bytes, Lsn(100))}});
  LiveBlocks live;
  live.add(KeyRange::rel_blocks(test_rel(1), 0, partitions * blocks));
  const FailedJobs failed;
  CompactionCost cost;
  for (uint64_t ingested = 0, pause = 0; ingested < 2 * gigabytes << 30;) {
    const auto job = is_saturated && index.layout.level0.empty()
                         ? std::nullopt
                         : pick_compaction({index, limits, failed, [&] { return &live; }});
    uint64_t written = 0;
    if (!job) {
      index.disk_consistent_lsn = index.disk_consistent_lsn + 1;
      index.layout.level0.push_back(entry(LayerKind::kDelta, written = limits.job_bytes, index.disk_consistent_lsn));
    } else if (job->kind == JobSpec::Kind::kLevel0) {
      index.layout.level0.clear();
      const LayoutEntry delta = entry(LayerKind::kDelta, limits.job_bytes / partitions, index.disk_consistent_lsn);
      for (KeyPartition& each : index.layout.partitions) {
        cost.deltas = std::max(cost.deltas, each.stack.size());
        each.stack.push_back(delta);
      }
      ingested += written = limits.job_bytes;
      pause = 0;
    } else {
      for (const StackPart& part : job->parts) {
        std::vector<LayoutEntry>& stack = index.layout.partitions[part.partition].stack;
        if (job->kind == JobSpec::Kind::kImage)
          stack = {entry(LayerKind::kImage, limits.partition_bytes, index.compacted_lsn())};
        else
          stack[part.begin] =
              entry(LayerKind::kDelta, weight_of(entries_of(index.layout, part)), index.compacted_lsn());
        stack.erase(stack.begin() + static_cast<ptrdiff_t>(part.begin) + 1, stack.end());
        written += stack.back().weight;
      }
      cost.pause_gb = std::max(cost.pause_gb, static_cast<double>(pause += written) / (1 << 30));
    }
    cost.amplification += static_cast<double>(written) / static_cast<double>(2 * gigabytes << 30);
  }
  return cost;
}

void check_compaction_cost(uint64_t gigabytes, uint32_t partitions, const CompactionCost& limit) {
  for (const bool is_saturated : {false, true}) {
    const CompactionCost cost = cost_of_uniform_updates(gigabytes, partitions, is_saturated);
    std::cout << gigabytes << " GB" << (is_saturated ? ", saturated: " : ": ") << cost.amplification << " writes, "
              << cost.pause_gb << " GB at once, " << cost.deltas << " deltas\n";
    EXPECT_LE(cost.amplification, limit.amplification);
    EXPECT_LE(cost.deltas, limit.deltas);
    EXPECT_LE(is_saturated ? cost.pause_gb : 0, limit.pause_gb);  // Otherwise ingest does not wait for these jobs.
  }
}

TEST(CompactionModel, ALargeDatabaseIsNotRewrittenAtOnce) { check_compaction_cost(64, 512, {7, 4, 14}); }
TEST(CompactionModel, LongATerabyteCostsAtMostTenWrites) { check_compaction_cost(1024, 4096, {10, 4, 20}); }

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
