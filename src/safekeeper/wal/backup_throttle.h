// BackupThrottle slows a timeline's writer to the speed at which its WAL reaches the object store, so that the backup
// stays within its interval and the disk does not fill. A store that accepts nothing slows nobody.
//
// docs/operations/backpressure.md has the rule. The class does no I/O, reads no clock, and is not thread safe.

#pragma once

#include <chrono>
#include "common/io/time_source.h"
#include "safekeeper/wal/retention.h"

namespace helium::safekeeper {

class BackupThrottle {
 public:
  // Takes the timeline's positions about once a second, and returns the delay for each megabyte of new WAL, which is at
  // most a second. `backup_lsn` must be at least the start of the timeline's first segment.
  std::chrono::microseconds update(Lsn backup_lsn, Lsn commit_lsn, Age interval, TimeSource::TimePoint now);

 private:
  Lsn backup_lsn_;
  TimeSource::TimePoint waiting_since_{};  // When backup_lsn_ last advanced, or no segment was waiting.
  // The recently uploaded WAL, and the time that it took.
  double megabytes_ = 0, seconds_ = 0;
};

}  // namespace helium::safekeeper
