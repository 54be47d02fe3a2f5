// WalBackup makes sure that the committed WAL of all timelines reaches the object store in time, and knows how far the
// store lags (the recovery point). It also renews the cluster's marker.
//
// Offloader uploads finished segments as soon as they exist. This class uploads the rest when upload_schedule.h says
// so. It saves no state. After a start, and when the marker shows that the store has lost objects, it compares each
// timeline with the store once and uploads what is missing. After that, an idle timeline causes no request.
// docs/internals/wal-backup.md has the details. All calls are thread safe.

#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/base/threads/thread_pool.h"
#include "common/object_store/marker.h"
#include "safekeeper/timeline/timeline.h"
#include "safekeeper/wal/upload_schedule.h"
#include "safekeeper/wal/backup_throttle.h"

namespace helium::safekeeper {

// How far the object store lags behind one timeline, as far as this member knows. Another member may have uploaded
// more.
struct TimelineRecoveryPoint {
  TenantTimelineId id;
  Lsn commit_lsn, uploaded_lsn;
  // The age of the oldest commit that the store lacks, or zero. Until `is_known`, it is the time since the comparison
  // with the store became necessary.
  Age lag{0};
  bool is_known = false;  // False until the timeline has been compared with the store.
  std::string error;      // Why the last upload failed, or empty.
};

class WalBackup {
 public:
  struct Options {
    Age interval{60'000};            // The time within which committed WAL must be in the store.
    std::shared_ptr<Marker> marker;  // Null for a safekeeper that belongs to no cluster directory.
  };
  // `time` and `metrics` must outlive this object. The destructor waits for running uploads, so cancel the store first.
  WalBackup(Options options, const TimeSource& time, Metrics& metrics);

  // Starts the thread that renews the marker.
  void start();
  // Runs one round of that thread. A test may call it instead of start().
  void renew_marker();
  // Takes note of a timeline's positions, and starts an upload in the background if one is due. Call it once a second
  // for each recovered timeline that has changed or has a backlog. It does no I/O.
  void observe(const std::shared_ptr<Timeline>& timeline, const RetentionInputs& inputs);
  // Records that observe() has seen all commits before `time`. The next commit on a timeline that was not observed for
  // a long time then does not count as old.
  void on_all_observed(TimeSource::TimePoint time);
  // Returns the LSN up to which the store has the timeline's WAL, or 0 if that is not known. The other members get it
  // through the broker and pass it to on_peer_upload(), so that they need no request of their own.
  Lsn uploaded_lsn(const TenantTimelineId& id) const;
  void on_peer_upload(const TenantTimelineId& id, Lsn uploaded_lsn);
  // Returns true if the store may lack WAL of the timeline that observe() has seen.
  bool has_backlog(const TenantTimelineId& id) const;
  // Returns true if the store has lost objects since the last call. Any timeline may then have a backlog.
  bool take_store_loss();
  // Hurries the upload of the WAL that a new branch of `tenant` at `lsn` may depend on.
  void on_branch_created(const TenantId& tenant, Lsn lsn);
  // Forgets a stopped timeline. Waits for its running upload, so that no object appears after its deletion.
  void remove_timeline(const TenantTimelineId& id);

  // Uploads the timeline's committed WAL now, and returns the LSN up to which the store has it. Passes on the errors of
  // the store and the disk. See WalTail::uploaded_lsn for `known_lsn`.
  Result<Lsn> upload(const std::shared_ptr<Timeline>& timeline, Lsn known_lsn = {});
  // Replaces the segment or chunk with this key by this safekeeper's committed WAL, after verifying that WAL. Returns
  // kLsnTooOld or kNotFound if it lacks the WAL, kCorrupt if its copy is damaged too, and the store's errors.
  Status repair(const std::shared_ptr<Timeline>& timeline, const std::string& key);
  // Uploads the committed WAL of all observed timelines, and records in the marker that the cluster is stopping. Gives
  // up and returns false if the store fails, or stalls for a few seconds.
  bool finish();

  Age interval() const { return options_.interval; }
  // These two functions consider the timelines in `only`, or all if it is null.
  std::vector<TimelineRecoveryPoint> recovery_points(const std::vector<TenantTimelineId>* only = nullptr) const;
  Age max_lag(const std::vector<TenantTimelineId>* only = nullptr) const;  // The highest lag of any timeline.
  // Returns why this cluster directory may not write to the store, or an empty string if nothing says so.
  std::string fence_reason() const;

 private:
  using TimePoint = TimeSource::TimePoint;
  struct Entry {
    std::weak_ptr<Timeline> timeline;
    UploadSchedule schedule;
    BackupThrottle throttle{};
    std::shared_ptr<Mutex> upload_mutex = std::make_shared<Mutex>();  // Held during an upload. Locked before mutex_.
    bool is_compared = false;  // Whether the store was checked for WAL that it should already have.
    Lsn own_uploaded_lsn{};    // The result of this member's last upload.
    uint32_t scheduled_uploads = 0;
    bool is_queued = false;
    bool is_reported_late = false;
    TimePoint retry_at{};
    Age backoff{0};
    std::string error{};
  };
  Entry& entry_of(const std::shared_ptr<Timeline>& timeline) REQUIRES(mutex_);
  void queue_upload(Entry& entry, Lsn known_lsn = {}) REQUIRES(mutex_);
  Result<Lsn> upload_to_store(Timeline& timeline, bool must_compare, Lsn known_lsn);
  void on_upload_failed(const TenantTimelineId& id, Entry& entry, const Error& error) REQUIRES(mutex_);

  const Options options_;
  const TimeSource& time_;
  Metrics& metrics_;

  mutable Mutex mutex_;
  CondVar upload_ended_;
  std::map<TenantTimelineId, Entry> entries_ GUARDED_BY(mutex_);
  size_t queued_uploads_ GUARDED_BY(mutex_) = 0;
  std::optional<uint64_t> store_id_ GUARDED_BY(mutex_);  // MarkerRecord::store_id, once it is known.
  uint64_t store_losses_ GUARDED_BY(mutex_) = 0;         // How often store_id_ has changed.
  bool has_new_store_loss_ GUARDED_BY(mutex_) = false;
  TimePoint all_observed_at_ GUARDED_BY(mutex_){};
  std::string fence_reason_ GUARDED_BY(mutex_);
  bool is_finishing_ GUARDED_BY(mutex_) = false;
  TimePoint renew_at_{};  // Used only by the marker's thread.

  // The threads use the members above, so they must be destroyed first.
  ThreadPool uploads_;
  PeriodicTask marker_task_;
};

}  // namespace helium::safekeeper
