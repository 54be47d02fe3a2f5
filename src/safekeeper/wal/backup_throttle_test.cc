// Goal: a writer that is faster than the object store settles at its speed, and no other writer is delayed.
// Method: a model of a writer and of batches of uploads, in steps of one second.

#include "safekeeper/wal/backup_throttle.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>

namespace helium::safekeeper {
namespace {

struct ThrottleModel {
  // Speeds are in megabytes per second. Returns the average speed of the writer.
  double run(int seconds, double writer_speed, double store_speed) {
    const double before = written;
    max_lag_seconds = 0;
    for (int i = 0; i < seconds; ++i) {
      time.advance(Age(1000));
      const std::chrono::duration<double> delay =
          throttle.update(Lsn(stored << 20), Lsn(static_cast<uint64_t>(written) << 20), Age(60'000), time.now());
      backlog.push_back(written += writer_speed / (1 + writer_speed * delay.count()));
      sent = std::min(written, sent + store_speed);
      stored = static_cast<uint64_t>(sent) / 128 * 128;
      while (!backlog.empty() && backlog.front() <= static_cast<double>(stored)) backlog.pop_front();
      max_lag_seconds = std::max(max_lag_seconds, backlog.size());
    }
    return (written - before) / seconds;
  }

  ManualTime time;
  BackupThrottle throttle;
  double written = 128, sent = 128;
  uint64_t stored = 128;
  std::deque<double> backlog;  // The value of `written` in each second that is not stored yet.
  size_t max_lag_seconds = 0;
};

TEST(BackupThrottleModel, AFastWriterGetsTheSpeedOfTheStoreAndStaysWithinTheInterval) {
  for (const double store_speed : {8, 16, 100, 640}) {
    for (const double ratio : {1.2, 2.5, 10.0}) {
      ThrottleModel model;
      model.run(600, ratio * store_speed, store_speed);
      EXPECT_NEAR(model.run(600, ratio * store_speed, store_speed) / store_speed, 1, 0.05);
      EXPECT_LE(model.max_lag_seconds, 60u) << store_speed << " " << ratio;
    }
  }
}

TEST(BackupThrottleModel, NeitherASlowerWriterNorAnOutageIsDelayed) {
  ThrottleModel model;
  EXPECT_NEAR(model.run(300, 90, 100), 90, 0.001);
  model.run(61, 90, 0);
  EXPECT_NEAR(model.run(300, 90, 0), 90, 0.001);
  EXPECT_GT(model.run(100, 90, 100), 30) << "the writer continues while the backlog shrinks";
  model.run(900, 90, 100);
  EXPECT_NEAR(model.run(300, 90, 100), 90, 0.001);
}

}  // namespace
}  // namespace helium::safekeeper
