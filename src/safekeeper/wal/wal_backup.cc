#include "safekeeper/wal/wal_backup.h"

#include <algorithm>
#include <utility>

#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "common/object_store/wal_tail.h"
#include "common/pg/constants.h"
#include "safekeeper/timeline/timeline_reader.h"
#include "safekeeper/wal/segment_upload.h"
#include "common/pg/wal/wal_segment.h"

namespace helium::safekeeper {
namespace {

constexpr size_t kBackupThreads = 8;
// After a start, thousands of idle timelines are compared with the store. Only this many may be queued, so that they do
// not delay the timelines that are in use.
constexpr size_t kMaxQueuedComparisons = 256;
constexpr uint32_t kUploadsPerListing = 4;
constexpr Backoff kBackupBackoff{Age(1000), Age(8000)};
constexpr Age kMarkerPollInterval{500};
constexpr Age kMarkerRetryDelay{2000};
// A failure is a warning only if it lasts this much longer than the interval. Shorter ones are normal.
constexpr Age kLateUploadGrace{60'000};
// A stopping safekeeper gives up when no upload has ended for this long, or after kFinishTimeout in all.
constexpr std::chrono::seconds kFinishStallTimeout{8}, kFinishTimeout{40};

// Returns committed WAL of the last segment, after checking its records. An evicted timeline stays evicted.
Result<Bytes> read_tail(Timeline& timeline, WalRange range) {
  HELIUM_ASSIGN(const Bytes evicted, timeline.wal().read_evicted_segment(range.start));
  Bytes wal(range.size());
  if (const uint64_t offset = pg::wal_segment_offset(range.start); offset + wal.size() <= evicted.size())
    std::ranges::copy(ByteView(evicted).subspan(offset, wal.size()), wal.begin());
  else
    HELIUM_TRY(TimelineReader(timeline).read(range.start, wal));
  HELIUM_TRY(check_records(wal, range.start, timeline.constants().start_lsn));
  return wal;
}

// Returns a finished segment from the local disk. The records that cross its ends are verified too, as far as the
// adjacent segments exist.
Result<Bytes> read_verified_segment(Timeline& timeline, uint64_t segno) {
  const TimelineView view = timeline.view();
  const Lsn start = pg::wal_segment_start(segno), end = pg::wal_segment_start(segno + 1);
  if (end > view.commit_lsn || end <= view.start_lsn)
    return fail(ErrorCode::kNotFound, "this safekeeper has not committed that segment");
  Bytes segment(pg::kWalSegmentSize), adjacent(pg::kWalSegmentSize);
  HELIUM_TRY(WalReader(timeline.environment().disk, timeline.dir()).read(start, segment));
  TimelineReader reader(timeline);
  uint64_t first = segno;  // It becomes the nearest earlier segment in which a record begins.
  while (pg::wal_segment_start(first) > view.start_lsn && reader.read(pg::wal_segment_start(first - 1), adjacent)) {
    if (pg::find_first_record(adjacent, pg::wal_segment_start(--first))) break;
  }
  SegmentVerifier verifier(view.start_lsn);
  for (uint64_t each = first; verifier.verified_lsn() < end; ++each) {
    const Lsn from = pg::wal_segment_start(each);
    if (from >= view.commit_lsn) return fail(ErrorCode::kCorrupt, "the segment's last record does not end");
    adjacent.resize(std::min<uint64_t>(pg::kWalSegmentSize, view.commit_lsn - from));
    if (each != segno) HELIUM_TRY(reader.read(from, adjacent));
    // Damage in an earlier segment must not prevent the repair of this one.
    if (const Status verified = verifier.check(each, each == segno ? segment : adjacent); each >= segno)
      HELIUM_TRY(verified);
  }
  return segment;
}

// Returns the right content of the timeline's segment or chunk with this key.
Result<Bytes> rebuild_wal_object(Timeline& timeline, const std::string& key) {
  const WalDir dir(*timeline.environment().store, timeline.id());
  const std::string name = key.substr(key.rfind('/') + 1);
  if (const auto segno = parse_segment_name(name); segno && dir.segment_key(*segno) == key) {
    HELIUM_ASSIGN(const WalHorizon horizon, dir.horizon());
    if (*segno < pg::wal_segment_number(horizon.lsn)) return fail(ErrorCode::kLsnTooOld, "the segment has expired");
    HELIUM_ASSIGN(const Bytes segment, read_verified_segment(timeline, *segno));
    return encode_segment(timeline, *segno, segment);
  }
  const TimelineView view = timeline.view();
  const std::optional<WalRange> range = parse_chunk_name(name);
  if (!range || dir.chunk_key(*range) != key || !WalRange{view.start_lsn, view.commit_lsn}.contains(*range))
    return fail(ErrorCode::kNotFound, "the key names no WAL that this safekeeper has committed");
  HELIUM_ASSIGN(Bytes wal, read_tail(timeline, *range));
  return encode_chunk({timeline.id(), range->start, cut_history(view.committed_history, range->end), std::move(wal)});
}

}  // namespace

WalBackup::WalBackup(Options options, const TimeSource& time, Metrics& metrics)
    : options_(std::move(options)), time_(time), metrics_(metrics), uploads_(kBackupThreads, 1) {}

// -- scheduling -------------------------------------------------------------------------------------------------------

WalBackup::Entry& WalBackup::entry_of(const std::shared_ptr<Timeline>& timeline) {
  if (const auto found = entries_.find(timeline->id()); found != entries_.end()) return found->second;
  const UploadSchedule schedule(timeline->constants().start_lsn, options_.interval, time_.now());
  return entries_.emplace(timeline->id(), Entry{.timeline = timeline, .schedule = schedule}).first->second;
}

void WalBackup::observe(const std::shared_ptr<Timeline>& timeline, const RetentionInputs& inputs) {
  const MutexLock lock(mutex_);
  if (timeline->stopping()) return;
  const TimePoint now = time_.now();
  Entry& entry = entry_of(timeline);
  // A timeline without WAL cannot be missing any in the store.
  if (inputs.commit_lsn == inputs.start_lsn) entry.is_compared = true;
  entry.schedule.on_unchanged_until(all_observed_at_);
  entry.schedule.on_commit(inputs.commit_lsn, now);
  if (entry.is_compared) entry.schedule.on_segments_uploaded(inputs.backup_lsn, now);
  const std::chrono::microseconds delay = entry.throttle.update(
      std::max(inputs.backup_lsn, backup_start(inputs.start_lsn)), inputs.commit_lsn, options_.interval, now);
  if (timeline->backup_delay().exchange(delay).count() == 0 && delay.count() > 0)
    log::info("delaying WAL because the object store takes it too slowly", {{"timeline", to_string(timeline->id())}});
  if (!entry.schedule.has_backlog()) return;
  if (!inputs.has_writers || !entry.is_compared) entry.schedule.make_urgent(now);
  if (entry.is_queued || now < entry.retry_at || is_finishing_) return;
  if (!entry.is_compared && !inputs.has_writers && queued_uploads_ >= kMaxQueuedComparisons) return;
  const size_t rank = uploader_rank(timeline->constants().safekeeper_id, inputs.peers, timeline->id().timeline);
  if (!entry.schedule.is_due(rank, now)) return;
  const bool needs_listing = ++entry.scheduled_uploads % kUploadsPerListing == 0 || !inputs.has_writers ||
                             !entry.error.empty() || entry.own_uploaded_lsn != entry.schedule.uploaded_lsn();
  queue_upload(entry, needs_listing ? Lsn() : entry.own_uploaded_lsn);
}

void WalBackup::on_all_observed(TimePoint time) {
  const MutexLock lock(mutex_);
  all_observed_at_ = time;
}

Lsn WalBackup::uploaded_lsn(const TenantTimelineId& id) const {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(id);
  return found != entries_.end() && found->second.is_compared ? found->second.schedule.uploaded_lsn() : Lsn();
}

// A report may be older than a loss of the store. It therefore never replaces this member's own comparison, and does
// not count for WAL that this member gets later.
void WalBackup::on_peer_upload(const TenantTimelineId& id, Lsn uploaded_lsn) {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(id);
  if (found == entries_.end() || !found->second.is_compared) return;
  UploadSchedule& schedule = found->second.schedule;
  schedule.on_uploaded(std::min(uploaded_lsn, schedule.commit_lsn()));
}

bool WalBackup::has_backlog(const TenantTimelineId& id) const {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(id);
  return found != entries_.end() && found->second.schedule.has_backlog();
}

bool WalBackup::take_store_loss() {
  const MutexLock lock(mutex_);
  return std::exchange(has_new_store_loss_, false);
}

// The safekeeper does not know the branch's parent, so this selects every timeline that could be an ancestor.
void WalBackup::on_branch_created(const TenantId& tenant, Lsn lsn) {
  const MutexLock lock(mutex_);
  for (auto at = entries_.lower_bound({tenant, {}}); at != entries_.end() && at->first.tenant == tenant; ++at) {
    Entry& entry = at->second;
    const std::shared_ptr<Timeline> timeline = entry.timeline.lock();
    if (!timeline || entry.schedule.uploaded_lsn() >= lsn) continue;
    entry.schedule.on_unchanged_until(all_observed_at_);
    entry.schedule.on_commit(timeline->view().commit_lsn, time_.now());
    entry.schedule.make_urgent(time_.now());
  }
}

void WalBackup::remove_timeline(const TenantTimelineId& id) {
  MutexLock lock(mutex_);
  const auto removed = entries_.extract(id);
  lock.unlock();
  if (removed.empty()) return;
  const MutexLock upload_lock(*removed.mapped().upload_mutex);
}

void WalBackup::queue_upload(Entry& entry, Lsn known_lsn) {
  entry.is_queued = true;
  ++queued_uploads_;
  uploads_.submit([this, known_lsn, weak = entry.timeline] {
    const std::shared_ptr<Timeline> timeline = weak.lock();
    if (timeline) (void)upload(timeline, known_lsn);  // The entry records the error.
    const MutexLock lock(mutex_);
    if (timeline && entries_.contains(timeline->id())) entries_.at(timeline->id()).is_queued = false;
    --queued_uploads_;
    upload_ended_.notify_all();
  });
}

// -- uploading --------------------------------------------------------------------------------------------------------

Result<Lsn> WalBackup::upload(const std::shared_ptr<Timeline>& timeline, Lsn known_lsn) {
  const auto canceled = [] { return fail(ErrorCode::kCanceled, "the timeline is stopping"); };
  MutexLock lock(mutex_);
  if (timeline->stopping()) return canceled();
  const std::shared_ptr<Mutex> upload_mutex = entry_of(timeline).upload_mutex;
  const bool must_compare = !entry_of(timeline).is_compared;
  const uint64_t store_losses = store_losses_;
  lock.unlock();

  const MutexLock upload_lock(*upload_mutex);
  if (timeline->stopping()) return canceled();
  const Result<Lsn> uploaded = upload_to_store(*timeline, must_compare, known_lsn);

  lock.lock();
  if (timeline->stopping() || store_losses != store_losses_) return uploaded;
  Entry& entry = entry_of(timeline);
  if (!uploaded) {
    on_upload_failed(timeline->id(), entry, uploaded.error());
    return uploaded;
  }
  entry.schedule.on_uploaded(*uploaded);
  entry.own_uploaded_lsn = *uploaded;
  entry.is_compared = true;
  entry.is_reported_late = false;
  entry.backoff = Age(0);
  entry.error.clear();
  return uploaded;
}

// Committed WAL never changes, so any member may replace an object. One that expires meanwhile is removed again by the
// next expiry.
Status WalBackup::repair(const std::shared_ptr<Timeline>& timeline, const std::string& key) {
  const auto canceled = [] { return fail(ErrorCode::kCanceled, "the timeline is stopping"); };
  MutexLock lock(mutex_);
  if (timeline->stopping()) return canceled();
  const std::shared_ptr<Mutex> upload_mutex = entry_of(timeline).upload_mutex;
  lock.unlock();
  const MutexLock upload_lock(*upload_mutex);
  if (timeline->stopping()) return canceled();
  HELIUM_ASSIGN(const Bytes content, rebuild_wal_object(*timeline, key));
  return timeline->environment().store->put(key, content, PutMode::kReplace);
}

Result<Lsn> WalBackup::upload_to_store(Timeline& timeline, bool must_compare, Lsn known_lsn) {
  const TimelineView view = timeline.view();
  if (must_compare) HELIUM_TRY(upload_lost_segments(timeline, metrics_));
  HELIUM_TRY(upload_segments_before(timeline, view.commit_lsn, metrics_));
  // If the last segment was finished meanwhile, it needs no chunk.
  const Lsn end = std::max(view.commit_lsn, backup_start(timeline.view().commit_lsn));
  HELIUM_TRY(upload_segments_before(timeline, end, metrics_));
  const WalTail tail{.id = timeline.id(),
                     .range = {last_segment_start(end, view.start_lsn), end},
                     .history = view.committed_history,
                     .read = [&](WalRange range) { return read_tail(timeline, range); },
                     .uploaded_lsn = must_compare ? Lsn() : known_lsn};
  HELIUM_ASSIGN(const TailUpload result, upload_wal_tail(*timeline.environment().store, tail));
  if (result.bytes > 0) metrics_.count_chunk(result.bytes);
  return result.uploaded_lsn;
}

void WalBackup::on_upload_failed(const TenantTimelineId& id, Entry& entry, const Error& error) {
  if (error.code == ErrorCode::kCanceled) return;
  metrics_.count_offload_error();
  entry.backoff = kBackupBackoff.next(entry.backoff);
  entry.retry_at = time_.now() + entry.backoff;
  const bool is_first_failure = std::exchange(entry.error, error.full_text()).empty();
  if (error.code == ErrorCode::kFenced) return;  // renew_marker() logs this once for all timelines.
  const Age lag = entry.schedule.lag(time_.now());
  const bool is_serious = error.code == ErrorCode::kCorrupt || lag > options_.interval + kLateUploadGrace;
  if (is_serious ? std::exchange(entry.is_reported_late, true) : !is_first_failure) return;
  log::write(is_serious ? log::Level::kWarn : log::Level::kInfo, "could not offload WAL",
             {{"timeline", to_string(id)}, {"error", error}, {"lag_ms", lag.count()}});
}

bool WalBackup::finish() {
  const auto deadline = std::chrono::steady_clock::now() + kFinishTimeout;
  MutexLock lock(mutex_);
  is_finishing_ = true;
  const auto wait_for_uploads = [&]() REQUIRES(mutex_) {
    while (queued_uploads_ > 0) {
      const auto until = std::min(deadline, std::chrono::steady_clock::now() + kFinishStallTimeout);
      if (upload_ended_.wait_until(lock, until) == std::cv_status::timeout) return false;
    }
    return true;
  };
  // A timeline that is already queued gets a second upload, because the first may have begun before the last commit.
  for (auto& [id, entry] : entries_) {
    if (entry.schedule.has_backlog()) queue_upload(entry);
  }
  const bool has_ended = wait_for_uploads();
  const auto incomplete =
      std::ranges::count_if(entries_, [](const auto& each) { return each.second.schedule.has_backlog(); });
  if (incomplete > 0)
    log::info("stopping before all committed WAL is in the object store", {{"timelines", incomplete}});
  if (!has_ended || incomplete > 0 || !options_.marker) return incomplete == 0;
  ++queued_uploads_;
  uploads_.submit([this] {
    (void)options_.marker->renew(true);  // Without this record, a restore merely waits longer.
    const MutexLock task_lock(mutex_);
    --queued_uploads_;
    upload_ended_.notify_all();
  });
  upload_ended_.wait_for(lock, kMarkerRetryDelay, [&]() REQUIRES(mutex_) { return queued_uploads_ == 0; });
  return true;
}

// -- the marker -------------------------------------------------------------------------------------------------------

void WalBackup::start() {
  if (!options_.marker) return;
  marker_task_ = PeriodicTask(kMarkerPollInterval, PeriodicTask::FirstRun::kImmediately, [this] { renew_marker(); });
}

void WalBackup::renew_marker() {
  {
    const MutexLock lock(mutex_);
    if (is_finishing_ || time_.now() < renew_at_) return;
  }
  const Status renewed = options_.marker->renew_if_due();
  const std::optional<MarkerRecord> record = options_.marker->newest_local().value_or(std::nullopt);
  const MutexLock lock(mutex_);
  if (record && store_id_ && record->store_id != *store_id_) {
    ++store_losses_;
    has_new_store_loss_ = true;
    for (auto& [id, entry] : entries_) {
      const std::shared_ptr<Timeline> timeline = entry.timeline.lock();
      if (!timeline) continue;
      entry.schedule = UploadSchedule(timeline->constants().start_lsn, options_.interval, time_.now());
      entry.schedule.on_commit(timeline->view().commit_lsn, time_.now());
      entry.is_compared = false;
      entry.retry_at = {};
    }
  }
  if (record) store_id_ = record->store_id;
  if (renewed) {
    fence_reason_.clear();
    return;
  }
  renew_at_ = time_.now() + kMarkerRetryDelay;
  // An unreachable store or a full disk says nothing about the owner. The uploads report those errors.
  const ErrorCode code = renewed.error().code;
  if (code != ErrorCode::kFenced && code != ErrorCode::kCorrupt && code != ErrorCode::kUnsupportedVersion) return;
  if (std::exchange(fence_reason_, renewed.error().full_text()).empty())
    log::error("stopped uploading WAL to the object store", {{"error", renewed.error()}});
}

// -- reporting --------------------------------------------------------------------------------------------------------

std::vector<TimelineRecoveryPoint> WalBackup::recovery_points(const std::vector<TenantTimelineId>* only) const {
  const MutexLock lock(mutex_);
  const TimePoint now = time_.now();
  std::vector<TimelineRecoveryPoint> points;
  const auto add = [&](const TenantTimelineId& id, const Entry& entry) {
    points.push_back({.id = id,
                      .commit_lsn = entry.schedule.commit_lsn(),
                      .uploaded_lsn = entry.schedule.uploaded_lsn(),
                      .lag = entry.schedule.lag(now),
                      .is_known = entry.is_compared,
                      .error = entry.schedule.has_backlog() ? entry.error : ""});
  };
  if (only == nullptr) {
    for (const auto& [id, entry] : entries_) add(id, entry);
    return points;
  }
  for (const TenantTimelineId& id : *only) {
    if (const auto found = entries_.find(id); found != entries_.end()) add(id, found->second);
  }
  return points;
}

Age WalBackup::max_lag(const std::vector<TenantTimelineId>* only) const {
  Age lag{0};
  for (const TimelineRecoveryPoint& point : recovery_points(only)) lag = std::max(lag, point.lag);
  return lag;
}

std::string WalBackup::fence_reason() const {
  const MutexLock lock(mutex_);
  return fence_reason_;
}

}  // namespace helium::safekeeper
