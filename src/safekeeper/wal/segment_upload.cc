#include "safekeeper/wal/segment_upload.h"

#include <fmt/format.h>
#include <algorithm>
#include <set>
#include "common/base/log.h"
#include "common/base/threads/for_each.h"
#include "common/pg/constants.h"

namespace helium::safekeeper {
namespace {

// Limits the compressed segments that the whole process holds in memory. One timeline can take only half of them.
class UploadSlot {
 public:
  UploadSlot() {
    MutexLock lock(mutex_);
    const uint64_t ticket = requested_++;
    while (ticket >= released_ + 2 * kSegmentUploadWindow) changed_.wait(lock);
  }
  UploadSlot(const UploadSlot&) = delete;
  ~UploadSlot() {
    const MutexLock lock(mutex_);
    ++released_;
    changed_.notify_all();
  }

 private:
  static inline Mutex mutex_;
  static inline CondVar changed_;
  static inline uint64_t requested_ GUARDED_BY(mutex_) = 0;
  static inline uint64_t released_ GUARDED_BY(mutex_) = 0;
};

// Passes a segment to the verifier, so that a record that continues in the next one is checked as a whole.
Status verify_previous_segment(const Timeline& timeline, uint64_t segno, SegmentVerifier& verifier) {
  Bytes segment(pg::kWalSegmentSize);
  Status read = WalReader(timeline.environment().disk, timeline.dir()).read(pg::wal_segment_start(segno), segment);
  if (!read && read.error().code == ErrorCode::kLsnTooOld)
    read = timeline.archive()->read(pg::wal_segment_start(segno), segment);
  return read ? verifier.check(segno, segment) : Status();
}

// Returns the first segment up to `segno` that the store may lack.
uint64_t first_pending_segment(const Timeline& timeline, uint64_t segno) {
  const TimelineView view = timeline.view();
  return std::min(segno, pg::wal_segment_number(std::max(view.backup_lsn, view.start_lsn)));
}

// Returns the object for a local segment. It reads, verifies and compresses one frame at a time to save memory.
Result<Bytes> encode_local_segment(const Timeline& timeline, uint64_t segno, SegmentVerifier& verifier) {
  if (timeline.stopping()) return fail(ErrorCode::kCanceled, "the timeline is stopping");
  WalReader reader(timeline.environment().disk, timeline.dir());
  StoredSegmentBuilder builder(segno, first_pending_segment(timeline, segno));
  Bytes wal(kFrameWalBytes);
  for (Lsn at = pg::wal_segment_start(segno); at < pg::wal_segment_start(segno + 1); at = at + wal.size()) {
    HELIUM_TRY(reader.read(at, wal));
    HELIUM_TRY(verifier.check_part(at, wal));
    builder.add_frame(compress_wal(wal));
  }
  return builder.finish();
}

// All segments before `first` must have been uploaded.
Status upload_consecutive(Timeline& timeline, uint64_t first, uint64_t count, SegmentVerifier& verifier,
                          Metrics& metrics) {
  const Environment& environment = timeline.environment();
  // Segments are encoded one at a time, because the verifier needs them in order. A batch therefore uses one core, and
  // objects accumulate in memory only if the store is slower than the compression.
  Mutex encode_mutex;  // Serializes the use of the verifier and of the next two variables.
  uint64_t next = first;
  Status encoded;
  Mutex arrival_mutex;  // Serializes the use of the next two variables.
  uint64_t first_pending = first;
  std::set<uint64_t> arrived;
  return for_each_concurrently(count, count, [&](size_t) -> Status {
    const UploadSlot slot;
    MutexLock encode_lock(encode_mutex);
    if (!encoded) return encoded;
    const TimeSource::TimePoint begin = environment.time->now();
    const uint64_t segno = next++;
    const Result<Bytes> object = encode_local_segment(timeline, segno, verifier);
    if (!object) {
      encoded = fail(object.error());
      return encoded;
    }
    encode_lock.unlock();
    HELIUM_TRY(timeline.archive()->put_segment(segno, *object));
    metrics.observe_offload(environment.time->now() - begin, pg::kWalSegmentSize);
    const MutexLock arrival_lock(arrival_mutex);
    arrived.insert(segno);
    while (arrived.contains(first_pending)) timeline.advance_backup_lsn(pg::wal_segment_start(++first_pending));
    log::info("WAL segment offloaded", {{"timeline", to_string(timeline.id())},
                                        {"segment", pg::wal_segment_name(1, segno)},
                                        {"backup_lsn", timeline.view().backup_lsn}});
    return {};
  });
}

}  // namespace

Bytes encode_segment(const Timeline& timeline, uint64_t segno, ByteView segment) {
  return compress_segment(segno, first_pending_segment(timeline, segno), segment);
}

Status upload_segment_batch(Timeline& timeline, SegmentVerifier& verifier, Metrics& metrics) {
  WalArchive& archive = *timeline.archive();
  // A member that was offline must not upload expired WAL again.
  HELIUM_ASSIGN(const WalHorizon horizon, archive.horizon());
  timeline.advance_backup_lsn(horizon.retained_from_lsn());
  const RetentionInputs inputs = timeline.retention_inputs();
  const auto first =
      segment_to_offload(inputs.start_lsn, std::max(inputs.backup_lsn, horizon.retained_from_lsn()), inputs.commit_lsn);
  if (!first) return {};
  const Lsn start = pg::wal_segment_start(*first);
  if (const Lsn local_start = backup_start(inputs.local_start_lsn); start < local_start) {
    // The segment was already removed locally, so it was uploaded. Recover backup_lsn from the object store.
    HELIUM_ASSIGN(const Lsn end, archive.end_of_segments(start, local_start));
    timeline.advance_backup_lsn(end);
    if (end > start) return {};
    return fail(ErrorCode::kCorrupt,
                fmt::format("WAL segment {} is neither on the local disk nor in the object store ({})",
                            pg::wal_segment_name(1, *first), archive.describe()));
  }
  if (start > std::max(backup_start(inputs.start_lsn), horizon.retained_from_lsn()) &&
      !verifier.is_positioned_at(*first))
    HELIUM_TRY(verify_previous_segment(timeline, *first - 1, verifier));
  const uint64_t limit = archive.batch_limit;
  const Status uploaded = upload_consecutive(
      timeline, *first, std::min(limit, pg::wal_segment_number(inputs.commit_lsn) - *first), verifier, metrics);
  // On a slow network, parallel uploads may all time out where a single one succeeds.
  archive.batch_limit = uploaded ? std::min(limit + 1, kSegmentUploadWindow) : 1;
  return uploaded;
}

Status upload_segments_before(Timeline& timeline, Lsn lsn, Metrics& metrics) {
  const Lsn start_lsn = timeline.constants().start_lsn;
  const auto has_work = [&] { return segment_to_offload(start_lsn, timeline.view().backup_lsn, lsn).has_value(); };
  if (!has_work()) return {};
  SegmentVerifier verifier(start_lsn);
  const MutexLock lock(timeline.archive()->batch_mutex);
  while (has_work()) HELIUM_TRY(upload_segment_batch(timeline, verifier, metrics));
  return {};
}

Status upload_lost_segments(Timeline& timeline, Metrics& metrics) {
  const RetentionInputs inputs = timeline.retention_inputs();
  if (inputs.residency == Residency::kEvicted) return {};
  SegmentVerifier verifier(inputs.start_lsn);
  for (uint64_t segno = pg::wal_segment_number(inputs.local_start_lsn);
       segno < pg::wal_segment_number(inputs.backup_lsn); ++segno) {
    HELIUM_ASSIGN(const bool is_stored, timeline.archive()->has_segment(segno));
    if (is_stored) continue;
    HELIUM_ASSIGN(const WalHorizon horizon, timeline.archive()->horizon());
    if (segno < pg::wal_segment_number(horizon.lsn)) continue;
    HELIUM_TRY(upload_consecutive(timeline, segno, 1, verifier, metrics));
    log::info("uploaded a WAL segment that the object store had lost",
              {{"timeline", to_string(timeline.id())}, {"segment", pg::wal_segment_name(1, segno)}});
  }
  return {};
}

}  // namespace helium::safekeeper
