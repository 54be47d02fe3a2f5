// Goal: writers slow down smoothly to the pageserver's speed, and are never stopped completely.
// Method: the tests call the pure functions, and simulate a writer and a pageserver in virtual time.

#include "compute/agent/wal/backpressure.h"

#include <gtest/gtest.h>

namespace helium::agent {
namespace {

constexpr uint64_t kMb = 1 << 20;

Backpressure with_lags_mb(uint64_t received, uint64_t flushed, uint64_t uploaded,
                          const ByLag<LagLimit>& limits = kDefaultLagLimits) {
  const auto lag = [](uint64_t megabytes) { return Lsn(((1 << 20) - megabytes) * kMb); };
  return compute_backpressure(limits, lag(0), {lag(received), lag(flushed), lag(uploaded)});
}

TEST(Backpressure, NothingIsSlowedUpToTheSoftLimits) {
  const Backpressure pressure = with_lags_mb(64, 1024, 8192);
  EXPECT_FALSE(pressure.cause);
  EXPECT_EQ(pressure.delay_per_mb.count(), 0);
  EXPECT_EQ(pressure.lag_bytes[kFlushedLag], 1024 * kMb);
}

TEST(Backpressure, TheDelayRisesWithoutAStepToItsBound) {
  double before = 0;
  for (uint64_t lag = 0; lag < 1000; ++lag) {
    const double delay = with_lags_mb(lag, 0, 0).delay_per_mb.count();
    EXPECT_GE(delay, before) << lag;
    EXPECT_LE(delay, before * 1.15 + 0.0001) << lag;
    before = delay;
  }
  EXPECT_EQ(before, kLongestDelayPerMb.count());
  EXPECT_DOUBLE_EQ(with_lags_mb(288, 0, 0).delay_per_mb.count(), 0.1);
}

TEST(Backpressure, TheLagThatIsNearestToItsHardLimitCounts) {
  EXPECT_EQ(with_lags_mb(500, 2000, 9000).cause, kReceivedLag);
  EXPECT_EQ(with_lags_mb(100, 8000, 9000).cause, kFlushedLag);
  EXPECT_EQ(with_lags_mb(100, 2000, 60000).cause, kUploadedLag);
}

TEST(Backpressure, UnknownNegativeOrDisabledLagsCauseNoDelay) {
  const Lsn far(1ull << 50);
  EXPECT_FALSE(compute_backpressure(kDefaultLagLimits, far, {far + 8, Lsn(), Lsn()}).cause);
  EXPECT_FALSE(with_lags_mb(100'000, 100'000, 100'000, {}).cause);
}

TEST(Backpressure, LimitsAreReadOrRefused) {
  ByLag<LagLimit> limits = kDefaultLagLimits;
  ASSERT_TRUE(set_lag_limit(limits, "flushed", "2MB:1GB"));
  ASSERT_TRUE(set_lag_limit(limits, "uploaded", "off"));
  for (const char* bad : {"", ":", "64MB", "64MB:", "2MB:2MB", "1GB:2MB", "1kB:2MB", "2:3", "1MB:2MB:3MB"})
    EXPECT_FALSE(set_lag_limit(limits, "received", bad)) << bad;
  EXPECT_FALSE(set_lag_limit(limits, "applied", "off"));
  EXPECT_EQ(limits, (ByLag<LagLimit>{kDefaultLagLimits[0], LagLimit{2 * kMb, 1024 * kMb}, LagLimit()}));
}

TEST(Backpressure, TheDelayOfAHugeRecordEndsWhenThePageserverHasIt) {
  PendingDelay debt;
  EXPECT_EQ(debt.elapse(Seconds(3600), kLongestDelayPerMb).count(), 0);
  debt.add(1000 * kMb);
  EXPECT_EQ(debt.elapse(Seconds(10), kLongestDelayPerMb).count(), 150);
  EXPECT_EQ(debt.elapse(Seconds(0), Seconds(0)).count(), 0);
  EXPECT_EQ(debt.elapse(Seconds(0), kLongestDelayPerMb).count(), 0);
}

TEST(Backpressure, AFastWriterSettlesAtThePageserversSpeedBelowTheHardLimit) {
  for (const uint64_t mb_per_second : {1, 20, 200}) {
    PendingDelay debt;
    Lsn written(8), received = written, reported = written, second_ago;
    for (int ms = 0; ms <= 120'000; ++ms) {  // The writer could write 1 MB per millisecond.
      received = std::min(written, received + mb_per_second * kMb / 1000);
      if (ms % 50 == 0) reported = received;
      if (debt.elapse(Seconds(0.001), compute_backpressure(kDefaultLagLimits, written, {reported}).delay_per_mb) <
          Seconds(0.001)) {
        debt.add(kMb);
        written = written + kMb;
      }
      ASSERT_LT(written - received, 512 * kMb);
      if (ms % 1000 != 0) continue;
      const uint64_t speed = (written - std::exchange(second_ago, written)) / kMb;
      if (ms < 100'000) continue;
      EXPECT_NEAR(speed, mb_per_second, 1 + 0.05 * mb_per_second);
    }
  }
}

// A writer of 200 MB/s fills level 0 files of 64 MB, and compaction removes four at a time. Flushes would stop at 20.
TEST(Backpressure, ACompactionDebtSlowsTheWriterToTheSpeedOfCompaction) {
  for (const double compaction_rate : {12.0, 30.0, 100.0}) {
    double level0_mb = 0, job_mb = 0;
    for (int tick = 0; tick < 10'000; ++tick) {  // of 100 ms
      const auto files = static_cast<uint32_t>(level0_mb / 64);
      const Backpressure pressure = compute_backpressure(kDefaultLagLimits, Lsn(8), {}, std::max(files, 8u) - 8);
      ASSERT_STREQ(pressure.slowed_by(), files > 8 ? "compaction" : nullptr);
      const double rate = 1 / std::max(0.005, pressure.delay_per_mb.count());
      ASSERT_GE(rate, compaction_rate / 3);
      ASSERT_LT(files, 20u);
      level0_mb += rate / 10;
      if (files >= 4 && (job_mb += compaction_rate / 10) >= 256) level0_mb -= std::exchange(job_mb, 0);
    }
  }
  EXPECT_FALSE(compute_backpressure({}, Lsn(8), {}, 5).slowed_by());
}

}  // namespace
}  // namespace helium::agent
