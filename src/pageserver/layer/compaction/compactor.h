// Compactor runs the compaction jobs of a TimelineStore. It picks the next job (compaction_picker.h), executes it
// (compaction_job.h) and publishes the result.
//
// Jobs limit the number of files that a read needs, and remove versions that are not visible at any retained LSN
// (docs/internals/engine.md). They run in the background, one at a time. Flushes may run concurrently, because they
// only add files to level 0, the list of layers that are not compacted yet. A job that fails, for example on a damaged
// file, is retried after a backoff that doubles up to five minutes. Other jobs continue meanwhile.
//
// All functions are safe from any thread. Errors: see store.h.

#pragma once

#include "common/base/threads/mutex.h"
#include "pageserver/layer/compaction/compaction_picker.h"
#include "pageserver/layer/compaction/scheduler.h"
#include "pageserver/layer/store_reader.h"
#include "pageserver/layer/store_state.h"

namespace helium::layer {

// Requests compaction work that is not otherwise due.
struct CompactionRequest {
  Lsn compact_upto_lsn;  // compact level 0 up to this LSN
  Lsn image_upto_lsn;    // cover all deltas up to this LSN with an image
};

class Compactor {
 public:
  Compactor(StoreState& state, const StoreOptions& options, const std::atomic<bool>& canceled,
            const StoreReader& reader);

  // Runs one compaction job on the calling thread. Returns false if no job is left. If a job fails, the error is held
  // back and returned by the call that finds no other job left. Fails with kUnavailable if Interpreter::is_ready() is
  // false.
  Result<bool> run_job(const CompactionRequest& request);

  // Waits for a running job, and calls `work` while no job can start. The set of retained LSNs (Retention) may be
  // changed only inside `work`.
  // Errors: those of `work`, kCanceled, and kUnavailable if Interpreter::is_ready() is false.
  Status with_jobs_paused(const std::function<Status(const Interpreter&)>& work);

  const Interpreter* interpreter() const { return interpreter_; }  // null until TimelineStore::set_interpreter()
  bool level0_job_failed() const { return level0_job_failed_; }    // true if the last level 0 job failed

 private:
  friend class TimelineStore;

  void set_interpreter(const Interpreter* interpreter);
  void wake() { task_.wake(); }
  // Stops background jobs and waits for a running one. The flag that canceled_ refers to must already be true.
  void stop();

  Result<NextStep> background_step();
  // Runs one job. Returns false if no job is due, apart from failed jobs that wait for their retry.
  bool step(const Interpreter& interpreter, const CompactionRequest& request) REQUIRES(job_mutex_);
  // Returns and clears the error of the first failed job. It also forgets which jobs failed, so that they can be picked
  // again.
  Status take_error() REQUIRES(job_mutex_);
  const LiveBlocks* live_blocks(const Interpreter& interpreter, Lsn at) REQUIRES(job_mutex_);
  void run(const JobSpec& job, const LayerMap& map, const Interpreter& interpreter) REQUIRES(job_mutex_);
  void record_error(Error error) REQUIRES(job_mutex_);

  StoreState& state_;
  const StoreOptions& options_;
  const std::atomic<bool>& canceled_;
  const StoreReader& reader_;
  const TimelineId timeline_id_;
  std::atomic<const Interpreter*> interpreter_{nullptr};
  std::atomic<bool> level0_job_failed_{false};
  std::atomic<int> waiting_callers_{0};  // Number of callers waiting for job_mutex_. Background jobs yield to them.

  Mutex job_mutex_;  // held for the whole of a job
  FailedJobs failed_jobs_ GUARDED_BY(job_mutex_);
  std::optional<Error> error_ GUARDED_BY(job_mutex_);
  UnixSeconds failed_at_ GUARDED_BY(job_mutex_) = 0;
  UnixSeconds backoff_ GUARDED_BY(job_mutex_) = 0;
  Lsn live_blocks_lsn_ GUARDED_BY(job_mutex_);
  // The blocks that exist at live_blocks_lsn_. Cached for as long as more jobs are due.
  std::optional<LiveBlocks> live_blocks_ GUARDED_BY(job_mutex_);

  BackgroundTask task_;
};

}  // namespace helium::layer
