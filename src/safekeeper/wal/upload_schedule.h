// UploadSchedule tracks which committed WAL of one timeline the object store lacks, and since when. From that it
// decides when this member uploads the timeline's unfinished segment.
//
// Each member has a rank, and a lower rank waits less. A later member normally learns through the broker that the work
// is done, and makes no request. If the others are down, it uploads, still within the interval.
// docs/internals/wal-backup.md explains the times. The class does no I/O, reads no clock, and is not thread safe.

#pragma once

#include <algorithm>
#include <optional>
#include <vector>

#include "common/base/lsn.h"
#include "common/io/time_source.h"
#include "safekeeper/wal/retention.h"

namespace helium::safekeeper {

// When an upload is urgent, each rank waits this much longer than the previous one.
inline constexpr Age kUrgentUploadStep{2000};

class UploadSchedule {
 public:
  using TimePoint = TimeSource::TimePoint;
  // `start_lsn` is the timeline's first LSN. `interval` is the time within which committed WAL must be in the store.
  UploadSchedule(Lsn start_lsn, Age interval, TimePoint now)
      : interval_(interval), uploaded_lsn_(start_lsn), commit_lsn_(start_lsn), observed_at_(now) {}

  // Records the current commit_lsn. WAL that is new counts as committed at the time of the previous call.
  void on_commit(Lsn commit_lsn, TimePoint now);
  // Records that commit_lsn still had its last recorded value at `time`.
  void on_unchanged_until(TimePoint time) { observed_at_ = std::max(observed_at_, time); }
  // Records that the store has all WAL up to `lsn`.
  void on_uploaded(Lsn lsn);
  // Like on_uploaded(), for the timeline's backup_lsn. While it advances, the later ranks leave the upload to others.
  void on_segments_uploaded(Lsn backup_lsn, TimePoint now);
  // Makes the WAL that is committed now due within seconds, for example because the compute has stopped.
  void make_urgent(TimePoint now);

  Lsn uploaded_lsn() const { return uploaded_lsn_; }
  Lsn commit_lsn() const { return commit_lsn_; }
  bool has_backlog() const { return !backlog_.empty(); }
  // Returns an upper bound on the age of the oldest commit that the store lacks, or zero if it lacks none.
  Age lag(TimePoint now) const;
  // Returns true if the member with this rank, counted from 0, should upload now.
  bool is_due(size_t rank, TimePoint now) const;

 private:
  struct Batch {
    Lsn end_lsn;
    TimePoint committed_after;
  };

  bool is_urgent() const { return urgent_lsn_ > uploaded_lsn_; }

  Age interval_;
  Lsn uploaded_lsn_, commit_lsn_;
  TimePoint observed_at_;
  std::vector<Batch> backlog_;  // The committed WAL after uploaded_lsn_, in order.
  Lsn urgent_lsn_;              // The WAL up to here has been urgent since urgent_since_.
  TimePoint urgent_since_{};
  std::optional<TimePoint> segment_uploaded_at_;
};

}  // namespace helium::safekeeper
