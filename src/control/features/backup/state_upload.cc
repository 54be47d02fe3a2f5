#include "control/features/backup/state_upload.h"

#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <future>
#include <memory>
#include <thread>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/thread.h"
#include "common/io/durable_file.h"
#include "common/object_store/marker.h"
#include "common/object_store/open_store.h"
#include "common/state/error_codes.h"
#include "common/state/json_documents.h"
#include "common/state/work_lock.h"
#include "control/features/backup/restore_record.h"
#include "control/features/backup/state_archive.h"
#include "control/store/etcd/marker_options.h"
#include "control/store/etcd/replica.h"

namespace helium::backup {
namespace {

constexpr auto kUploadLockTimeout = std::chrono::seconds(10);
constexpr auto kStoreCheckInterval = std::chrono::minutes(5), kWarningDelay = std::chrono::minutes(2);

constexpr int kPauseFactor = 20;
constexpr std::chrono::seconds kPauseMax{30};

std::chrono::nanoseconds thread_cpu_time() {
  timespec time{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec);
}

// The content of backup/status.json. The file is not synced, because its loss only causes another upload.
struct UploadProgress {
  state::Revision revision = 0;  // The revision that the store has.
  state::UnixMillis uploaded_at = 0;
  state::UnixMillis pending_since = 0;  // When an upload of later changes was first attempted, or 0.
  std::string error{};
};
HELIUM_FIELDS(UploadProgress, revision, uploaded_at, pending_since, error)

std::filesystem::path backup_dir(const state::Cluster& cluster) { return cluster.dir() / "backup"; }

UploadProgress read_progress(const state::Cluster& cluster) {
  const std::string text = read_text_file(backup_dir(cluster) / "status.json").value_or("{}");
  return decode_document<UploadProgress>("upload status", text).value_or(UploadProgress());
}

Status write_progress(const state::Cluster& cluster, const UploadProgress& progress) {
  const std::filesystem::path file = backup_dir(cluster) / "status.json", temporary = file.string() + ".tmp";
  HELIUM_ASSIGN(const Fd out, open_file(temporary, O_CREAT | O_TRUNC | O_WRONLY, 0600));
  HELIUM_TRY(pwrite_all(out, as_bytes(json_text(progress)), 0));
  return std::rename(temporary.c_str(), file.c_str()) == 0 ? Status() : fail_errno("rename status.json", errno);
}

Result<Fd> lock_uploads(const state::Cluster& cluster) {
  std::error_code ignored;  // open_file() reports the error. A removed cluster directory is not created again.
  std::filesystem::create_directory(backup_dir(cluster), ignored);
  HELIUM_ASSIGN(Fd lock, open_file(backup_dir(cluster) / "lock", O_CREAT | O_RDWR, 0600));
  HELIUM_ASSIGN(const bool is_locked, state::try_lock_file(lock, "backup/lock", kUploadLockTimeout));
  if (is_locked) return lock;
  return fail(ErrorCode::kTimeout, "timed out waiting for an earlier upload to the object store");
}

// Usage counters (control/core/usage.h) change every few seconds while any endpoint runs. An upload for each change
// would cost more than all other requests of a small cluster, so they wait for the next upload or check.
bool has_only_usage_changed(state::RecordStore& records, state::Revision since) {
  if (records.revision() == since) return true;
  // With a kind that does not exist, this learns without reading any document whether all would be returned.
  const Result<state::RecordChanges> outline = records.changes_since(since, {"none"});
  if (!outline || outline->is_complete) return false;
  bool is_usage = true;
  const Result<state::RecordChanges> changes =
      records.changes_since(since, {}, [&](const state::RecordChanges&, const state::Document& each) {
        is_usage &= each.kind == "usage" || each.kind == "storage_usage";
      });
  return changes && is_usage && changes->removed.empty();
}

// What a process keeps from one upload to the next.
class UploadSession {
 public:
  Result<state::Revision> upload(const state::Cluster& cluster, const StoreLocation& location, const ClusterKeys& keys,
                                 bool replaces_all) {
    const MutexLock lock(mutex_);
    if (!marker_ || location.text != location_.text || location.s3 != location_.s3) {
      HELIUM_ASSIGN(store_, open_store(location));
      marker_ = std::make_shared<Marker>(store_, state::control_marker_options(cluster, location));
      location_ = location;
    }
    HELIUM_TRY(marker_->check());
    HELIUM_TRY(state::etcd::confirm_leadership(cluster.dir()));  // An old leader would upload an older state.
    HELIUM_ASSIGN(const std::optional<MarkerRecord> record, marker_->newest_local());
    store_id_ = record.value_or(MarkerRecord()).store_id;
    const std::shared_ptr<ObjectStore> fenced = fenced_store(store_, marker_);
    if (replaces_all) writer_ = {};
    HELIUM_ASSIGN(const state::Revision revision,
                  writer_.upload(*fenced, keys.current, record ? record->version.incarnation : 1,
                                 cluster.state().records(), state::unix_millis()));
    if (replaces_all) HELIUM_TRY(writer_.remove_earlier_objects(*fenced));
    if (replaces_all && keys.previous) HELIUM_TRY(retire_cluster_key(*fenced, *keys.previous));
    return revision;
  }

  // Returns true if the marker shows that the store has lost objects since the last upload. It makes no request.
  bool was_store_lost() {
    const MutexLock lock(mutex_);
    const std::optional<MarkerRecord> record = marker_ ? marker_->newest_local().value_or(std::nullopt) : std::nullopt;
    return record && record->store_id != store_id_;
  }

  void forget_uploads() {
    const MutexLock lock(mutex_);
    writer_ = {};
  }

 private:
  Mutex mutex_;
  StoreLocation location_ GUARDED_BY(mutex_);
  std::shared_ptr<ObjectStore> store_ GUARDED_BY(mutex_);
  std::shared_ptr<Marker> marker_ GUARDED_BY(mutex_);
  uint64_t store_id_ GUARDED_BY(mutex_) = 0;
  StateWriter writer_ GUARDED_BY(mutex_);
};

UploadSession& upload_session() {
  static auto* const session = new UploadSession;  // Threads may use it after main() returns.
  return *session;
}

// An interrupted restore uploads nothing, because its state may still have the original's configuration.
// Neither does a node without the control role, which does not have the state.
Result<bool> may_upload(const state::Cluster& cluster) {
  if (!cluster.object_store() || !cluster.config.runs_role(state::NodeRole::kControl)) return false;
  HELIUM_ASSIGN(const RestoreRecord record, load_restore_record(cluster));
  return record.step >= RestoreStep::kRecovered;
}

Status run_upload(const state::Cluster& cluster, bool replaces_all) {
  HELIUM_ASSIGN(const bool is_allowed, may_upload(cluster));
  if (!is_allowed) return {};
  HELIUM_ASSIGN(const Fd lock, lock_uploads(cluster));
  // Under the lock, no upload with an old key can follow one with the new key.
  const Result<ClusterKeys> keys = load_cluster_keys(cluster);
  if (!keys) return keys.error().code == ErrorCode::kNotFound ? Status() : fail(keys.error());
  UploadProgress progress = read_progress(cluster);
  // Errors of write_progress() are ignored, because a full disk must not prevent the upload.
  if (progress.pending_since == 0) {
    progress.pending_since = state::unix_millis();
    (void)write_progress(cluster, progress);
  }

  const Result<state::Revision> uploaded =
      upload_session().upload(cluster, *cluster.object_store(), *keys, replaces_all);
  if (uploaded)
    progress = {.revision = *uploaded, .uploaded_at = state::unix_millis()};
  else
    progress.error = uploaded.error().full_text();
  (void)write_progress(cluster, progress);
  return uploaded ? Status() : fail(Error(uploaded.error()).context("could not upload the control plane's state"));
}

}  // namespace

Status upload_state(const state::Cluster& cluster) { return run_upload(cluster, /*replaces_all=*/false); }

Status replace_uploaded_state(const state::Cluster& cluster) { return run_upload(cluster, /*replaces_all=*/true); }

Status upload_full_state(const state::Cluster& cluster) {
  upload_session().forget_uploads();
  return upload_state(cluster);
}

Status upload_state_if_changed(state::Cluster opened, std::chrono::milliseconds timeout) {
  HELIUM_ASSIGN(const bool is_allowed, may_upload(opened));
  if (!is_allowed || state::etcd::is_follower(opened.dir())) return {};
  const UploadProgress progress = read_progress(opened);
  if (progress.error.empty() && opened.state().records().revision() == progress.revision) return {};
  std::packaged_task<Status()> upload([cluster = std::move(opened)] { return upload_state(cluster); });
  std::future<Status> uploaded = upload.get_future();
  HELIUM_ASSIGN(std::thread thread, start_thread(std::move(upload)));
  thread.detach();
  if (uploaded.wait_for(timeout) == std::future_status::ready) return uploaded.get();
  return fail(ErrorCode::kTimeout, "could not upload the control plane's state: the object store does not respond");
}

UploadStatus upload_status(const state::Cluster& cluster) {
  const UploadProgress progress = read_progress(cluster);
  UploadStatus status{.uploaded_at = progress.uploaded_at, .error = progress.error};
  status.is_current = progress.error.empty() && has_only_usage_changed(cluster.state().records(), progress.revision);
  const bool is_waiting = !status.is_current && progress.pending_since != 0;
  if (progress.uploaded_at != 0)
    status.lag = std::chrono::milliseconds(
        is_waiting ? std::max<state::UnixMillis>(state::unix_millis() - progress.pending_since, 0) : 0);
  return status;
}

void ContinuousUpload::tick(const state::Cluster& cluster) {
  const auto now = std::chrono::steady_clock::now();
  if (succeeded_at_ && now - *succeeded_at_ < kStoreCheckInterval && upload_status(cluster).is_current &&
      !upload_session().was_store_lost())
    return;
  if (now < paused_until_) return;
  const std::chrono::nanoseconds cpu_before = thread_cpu_time();
  const Status uploaded = upload_state(cluster);
  if (uploaded) {
    if (failing_since_) log::info("the control plane's state is uploaded again");
    *this = {};
    succeeded_at_ = now;
    // Each upload repeats all changes since the last full one. With many projects, that would occupy a whole core.
    paused_until_ =
        now + std::min<std::chrono::nanoseconds>(kPauseFactor * (thread_cpu_time() - cpu_before), kPauseMax);
  } else if (!failing_since_) {
    failing_since_ = now;
    log::info("the upload of the state will be retried", {{"error", uploaded.error()}});
  } else if (now - *failing_since_ > kWarningDelay && !std::exchange(has_warned_, true)) {
    log::warn("the control plane's state has no current backup", {{"error", uploaded.error()}});
  }
}

}  // namespace helium::backup
