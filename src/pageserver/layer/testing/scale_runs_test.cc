// Goal: the cost of compaction grows at most with the logarithm of the database's size, and that of a change of the
// index not at all. Method: see testing/scale_runs.h.

#include <gtest/gtest.h>

#include "common/base/testing/sanitized.h"
#include "pageserver/layer/testing/scale_runs.h"

namespace helium::layer::model {
namespace {

void check_picker_cost(uint64_t gigabytes, uint32_t partitions, const CompactionCost& limit) {
  for (const bool is_saturated : {false, true}) {
    const CompactionCost cost = run_picker({gigabytes, partitions, is_saturated, Writes::kUniform, 2});
    EXPECT_LE(cost.amplification, limit.amplification);
    EXPECT_LE(cost.deltas, limit.deltas);
    EXPECT_LE(is_saturated ? cost.pause_gb : 0, limit.pause_gb);  // Otherwise ingest does not wait for these jobs.
  }
}

void check_index_cost(uint64_t gigabytes) {
  const IndexCost small = run_index_changes(64), large = run_index_changes(gigabytes);
  EXPECT_GT(large.whole_index_bytes, gigabytes * 8000);
  for (const auto change : {&IndexCost::flush, &IndexCost::lease, &IndexCost::job, &IndexCost::cutoff}) {
    EXPECT_LE((large.*change).disk_bytes, std::min<uint64_t>((small.*change).disk_bytes + 1000, 256 << 10));
    EXPECT_LE((large.*change).uploaded_bytes, std::min<uint64_t>((small.*change).uploaded_bytes + 1000, 256 << 10));
    EXPECT_LE((large.*change).examined_partitions, (small.*change).examined_partitions);
  }
}

TEST(CompactionModel, ALargeDatabaseIsNotRewrittenAtOnce) {
  check_picker_cost(15, 240, {6, 4, 11});
  check_picker_cost(64, 512, {7, 4, 14});
}
TEST(CompactionModel, LongATerabyteCostsAtMostTenWrites) { check_picker_cost(1024, 4096, {10, 4, 20}); }

TEST(CompactionModel, FourTimesTheDataCostsTheRealStoreAboutOneMoreWrite) {
  for (const Writes writes : {Writes::kUniform, Writes::kSkewed, Writes::kAppending}) {
    const double small = run_scaled_store({8, 4, false, writes}).amplification;
    const double large = run_scaled_store({32, 4, false, writes}).amplification;
    EXPECT_GE(small, 2);
    EXPECT_LE(large, std::min(small + 1.5, 7.0));
  }
}

TEST(CompactionModel, LongTheRealStoreWritesATerabyteAtMostTenTimes) {
  for (const Writes writes : {Writes::kUniform, Writes::kSkewed, Writes::kAppending})
    EXPECT_LE(run_scaled_store({kSanitized ? 64 : 1024, 8, false, writes}).amplification, 10);
}

TEST(IndexModel, AChangeCostsTheSameAtEightTimesTheSize) { check_index_cost(512); }
TEST(IndexModel, LongAChangeCostsTheSameAt16Terabytes) { check_index_cost(kSanitized ? 1024 : 16384); }

}  // namespace
}  // namespace helium::layer::model
