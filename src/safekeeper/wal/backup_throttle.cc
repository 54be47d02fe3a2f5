#include "safekeeper/wal/backup_throttle.h"

#include <algorithm>
#include "common/object_store/stored_segment.h"
#include "common/pg/constants.h"

namespace helium::safekeeper {
namespace {

constexpr double kBatchMegabytes = kSegmentUploadWindow * (pg::kWalSegmentSize >> 20);
constexpr Age kStoreOutageAfter{60'000};
constexpr Age kMinQueueTime{3000};  // The positions are too coarse for a shorter time.

}  // namespace

std::chrono::microseconds BackupThrottle::update(Lsn backup_lsn, Lsn commit_lsn, Age interval,
                                                 TimeSource::TimePoint now) {
  using Seconds = std::chrono::duration<double>;
  backup_lsn = std::max(backup_lsn, backup_lsn_);  // Two threads may report out of order.
  const bool is_waiting = backup_start(commit_lsn) > backup_lsn;
  if (!is_waiting || !backup_lsn_.is_valid() || now - waiting_since_ > kStoreOutageAfter) {
    megabytes_ = seconds_ = 0;
  } else if (backup_lsn > backup_lsn_) {
    const double weight = megabytes_ > 4 * kBatchMegabytes ? 0.5 : 1;
    megabytes_ = weight * megabytes_ + static_cast<double>((backup_lsn - backup_lsn_) >> 20);
    seconds_ = weight * seconds_ + Seconds(now - waiting_since_).count();
  }
  if (!is_waiting || backup_lsn > backup_lsn_) waiting_since_ = now;
  backup_lsn_ = backup_lsn;
  // Less than one batch does not show what the store can take.
  if (megabytes_ < kBatchMegabytes) return {};
  const double seconds_per_megabyte = seconds_ / megabytes_;
  const double queued_seconds =
      (static_cast<double>((commit_lsn - backup_lsn) >> 20) - kBatchMegabytes) * seconds_per_megabyte;
  // At a factor of 1, the writer is at most as fast as the upload.
  const double factor =
      std::clamp(queued_seconds / Seconds(std::max(interval / 6, kMinQueueTime)).count() - 1, 0.0, 2.0);
  return std::chrono::duration_cast<std::chrono::microseconds>(Seconds(std::min(1.0, factor * seconds_per_megabyte)));
}

}  // namespace helium::safekeeper
