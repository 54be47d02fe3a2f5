// TimelineWal opens, syncs and closes the WAL files of one timeline, and owns the mutex that writers hold.
//
// An idle timeline needs no open files or buffers, and with an object store no segment files either (wal_evictor.h).
// The first call that needs the files opens them. That recovers the end of WAL after a crash, and restores the last
// segment of an evicted timeline. The order of the steps makes each transition crash safe. They are listed in
// docs/internals/offload.md, "Steps".
//
// All calls are thread safe.

#pragma once

#include <atomic>
#include <functional>
#include <memory>

#include "common/base/threads/mutex.h"
#include "safekeeper/timeline/control_file_writer.h"
#include "safekeeper/timeline/timeline_listeners.h"
#include "safekeeper/timeline/timeline_state.h"
#include "safekeeper/wal/wal_storage.h"

namespace helium::safekeeper {

class TimelineWal {
 public:
  TimelineWal(const TimelineContext& context, TimelineState& state, ControlFileWriter& control_file,
              const TimelineListeners& listeners);
  // Closes the files, which saves the current positions in the control file.
  ~TimelineWal();

  // Returns false while the end of WAL is unknown after a crash.
  bool recovered() const { return recovered_; }
  bool is_open() const { return open_count_ > close_count_; }
  // Returns true if the segment that contains `lsn` may be read from the local disk. A crash may leave files of other
  // segments, which can be incomplete.
  bool is_local(Lsn lsn) const;
  // A counter that increases whenever local segment files are removed that may later be recreated. A reader must then
  // reopen its file.
  uint64_t files_epoch() const { return files_epoch_; }
  void advance_files_epoch() { ++files_epoch_; }

  // Opens the WAL files unless they are open, restoring an evicted timeline if necessary. Returns kNoSpace, kCorrupt,
  // or kUnavailable if the partial segment is not on the disk and cannot be read from the object store.
  Status ensure_open() EXCLUDES(write_mutex);
  // Closes the WAL files. Does nothing while a WriterGuard exists.
  Status unload() EXCLUDES(write_mutex);
  // Syncs all WAL that was written before the call, and updates the state. Other threads can write during the fsync.
  TimelineState::FlushResult flush() EXCLUDES(write_mutex);
  // Prepares the next segment if needed, and periodically saves changed positions in the control file. Only one
  // thread may call it. Returns true if it found that the control file has the current positions.
  bool run_housekeeping() EXCLUDES(write_mutex);
  // If the timeline is evicted and its last segment contains `lsn`, returns that segment up to flush_lsn without
  // restoring it. Otherwise returns no bytes.
  Result<Bytes> read_evicted_segment(Lsn lsn);

  // -- idle tracking --------------------------------------------------------------------------------------------------
  // Prevents unloading and eviction while it exists.
  class WriterGuard {
   public:
    explicit WriterGuard(TimelineWal& wal) : wal_(wal) { ++wal_.writer_count_; }
    ~WriterGuard() {
      wal_.touch();
      --wal_.writer_count_;
    }
    WriterGuard(const WriterGuard&) = delete;
    WriterGuard& operator=(const WriterGuard&) = delete;

   private:
    TimelineWal& wal_;
  };
  bool has_writers() const { return writer_count_ > 0; }
  // Resets the idle time.
  void touch() { last_used_ = context_.now(); }
  Age idle_time() const { return std::chrono::duration_cast<Age>(context_.now() - last_used_.load()); }

  // -- for AcceptorHost and WalEvictor --------------------------------------------------------------------------------
  // Must be held to change the WAL, flush_lsn or the promised term. Lock it before any other mutex of the timeline.
  Mutex write_mutex;

  // Returns kCanceled if the timeline is stopping. Otherwise opens the files like ensure_open(), but does not reset
  // the idle time.
  Status begin_write() REQUIRES(write_mutex);
  // Opens the files even if the timeline is stopping.
  Status open_locked() REQUIRES(write_mutex);
  // Syncs the WAL, records a clean close in the control file, and closes the files unless they are closed.
  Status close_locked() REQUIRES(write_mutex);
  // Like flush(), but keeps the mutex. The files must be open. Returns true if commit_lsn advanced.
  bool flush_locked() REQUIRES(write_mutex);
  // Returns null while the files are closed.
  WalStorage* storage() const REQUIRES(write_mutex) { return storage_.get(); }

  // Durably removes the segment files that `should_remove` selects, and returns their number.
  Result<size_t> remove_segments(const std::function<bool(uint64_t segno)>& should_remove);
  // Returns the file in which an eviction saves the partial segment with this name.
  std::filesystem::path compressed_partial_path(const std::string& name) const {
    return context_.dir / (name + kCompressedPartialSuffix);
  }
  // Removes the files of all partial segments except `keep`, which must be the one that the control file names. A file
  // that cannot be removed is retried on the next call.
  void remove_partial_segments(const std::string& keep) REQUIRES(write_mutex);

 private:
  Status restore(const ControlFile& control) REQUIRES(write_mutex);
  Result<Bytes> read_partial_segment(const ControlFile& control) const;
  void run_sync(WalStorage& storage, const WalStorage::PendingSync& pending);

  const TimelineContext& context_;
  TimelineState& state_;
  ControlFileWriter& control_file_;
  const TimelineListeners& listeners_;

  std::shared_ptr<WalStorage> storage_ GUARDED_BY(write_mutex);
  std::atomic<bool> recovered_;
  std::atomic<int> writer_count_ = 0;
  std::atomic<TimeSource::TimePoint> last_used_;
  std::atomic<uint64_t> files_epoch_ = 0;
  std::atomic<uint64_t> open_count_ = 0;  // Changed under write_mutex and the control file's mutex.
  std::atomic<uint64_t> close_count_ = 0;
};

// Returns the local_start_lsn of a timeline that has only its last segment on disk.
Lsn last_segment_start(Lsn flush_lsn, Lsn start_lsn);

}  // namespace helium::safekeeper
