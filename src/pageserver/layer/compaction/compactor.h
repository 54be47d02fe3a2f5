// Compactor runs the compaction jobs of a TimelineStore. It picks the next job (compaction_picker.h), executes it
// (compaction_job.h) and publishes the result.
//
// Jobs limit the number of files that a read needs, and remove versions that are not visible at any retained LSN
// (docs/internals/engine.md). They run in the background, several at a time. A job reserves its partitions, reads from
// the layers and with the retention that it started with, and applies its change to the index as it is at the end. One
// level 0 job runs beside the others, because it only adds newer deltas. Flushes and the GC cutoff wait for no job. A
// job that fails, for example on a damaged file, is retried after a backoff that doubles up to five minutes. Other jobs
// continue meanwhile.
//
// All functions are safe from any thread. Errors: see store.h.

#pragma once

#include "common/base/threads/mutex.h"
#include "pageserver/layer/compaction/compaction_picker.h"
#include "pageserver/layer/compaction/scheduler.h"
#include "pageserver/layer/store_reader.h"
#include "pageserver/layer/store_state.h"
#include <list>
#include "pageserver/layer/compaction/live_block_cache.h"

namespace helium::layer {

class CompactionJob;  // pageserver/layer/compaction/compaction_job.h

// Requests compaction work that is not otherwise due.
struct CompactionRequest {
  Lsn compact_upto_lsn;  // compact level 0 up to this LSN
  Lsn image_upto_lsn;    // cover all deltas up to this LSN with an image
};

// A job whose partitions are reserved.
struct StartedJob {
  JobSpec spec;
  std::shared_ptr<const LayerMap> map;
};

class Compactor {
 public:
  Compactor(StoreState& state, const StoreOptions& options, const std::atomic<bool>& canceled,
            const StoreReader& reader);

  // Runs one compaction job on the calling thread, or waits for one that another thread runs. Returns false if no job
  // is left. If a job fails, the error is held back and returned by the call that finds no other job left. Fails with
  // kUnavailable if Interpreter::is_ready() is false.
  Result<bool> run_job(const CompactionRequest& request);

  // These are the two halves of run_job(), with which a simulation interleaves jobs on one thread. finish_job() returns
  // the job's error.
  std::optional<StartedJob> start_job(const CompactionRequest& request);
  Status finish_job(const StartedJob& job);

  // Calls `work`, during which the interpreter stays valid.
  // Errors: those of `work`, kCanceled, and kUnavailable if Interpreter::is_ready() is false.
  Status with_interpreter(const std::function<Status(const Interpreter&)>& work);
  // Waits for the jobs and the calls of with_interpreter() that are running now.
  void wait_for_running_work();

  const Interpreter* interpreter() const { return interpreter_; }  // null until TimelineStore::set_interpreter()
  bool level0_job_failed() const { return level0_job_failed_; }    // true if the last level 0 job failed

 private:
  friend class TimelineStore;

  void set_interpreter(const Interpreter* interpreter);
  void wake(size_t tasks = 1);  // Lets up to this many jobs run in the background.
  // Stops background jobs and waits for the running ones. The flag that canceled_ refers to must already be true.
  void stop();

  Result<NextStep> background_step();
  // Runs one job. Returns false if none can start now.
  bool step(const Interpreter& interpreter, const CompactionRequest& request);
  std::optional<StartedJob> start(const Interpreter& interpreter, const CompactionRequest& request) REQUIRES(mutex_);
  Status finish(const StartedJob& job, const Interpreter& interpreter);
  Status publish(const JobSpec& spec, CompactionJob& job);
  void set_reserved(const StartedJob& job, bool is_reserved) REQUIRES(mutex_);
  // Returns and clears the error of the first failed job. It also forgets which jobs failed, so that they can be picked
  // again.
  Status take_error() REQUIRES(mutex_);
  const LiveBlocks* live_blocks(const Interpreter& interpreter, const std::shared_ptr<const LayerMap>& map)
      REQUIRES(mutex_);
  void record_error(Error error) REQUIRES(mutex_);

  StoreState& state_;
  const StoreOptions& options_;
  const std::atomic<bool>& canceled_;
  const StoreReader& reader_;
  const TimelineId timeline_id_;
  std::atomic<const Interpreter*> interpreter_{nullptr};
  std::atomic<bool> level0_job_failed_{false};

  // Serializes the jobs' changes of the partitions. They may read layers, for which a flush must not wait.
  Mutex partitions_mutex_;

  struct Planning {
    CompactionPicker picker;
    LiveBlockCache live;
    Lsn live_lsn;           // the LSN of the last attempt to advance `live`
    bool has_live = false;  // whether that attempt succeeded
  };
  Mutex mutex_;  // Held while a job is chosen, but not while it runs.
  CondVar job_ended_;
  std::unique_ptr<Planning> planning_ GUARDED_BY(mutex_);  // null while a small timeline is idle
  ExcludedWork running_ GUARDED_BY(mutex_), failed_ GUARDED_BY(mutex_);
  uint64_t steps_begun_ GUARDED_BY(mutex_) = 0, steps_ended_ GUARDED_BY(mutex_) = 0;  // the jobs of step()
  std::optional<Error> error_ GUARDED_BY(mutex_);
  UnixSeconds failed_at_ GUARDED_BY(mutex_) = 0;
  UnixSeconds backoff_ GUARDED_BY(mutex_) = 0;

  Mutex tasks_mutex_;  // This mutex is never held during I/O.
  CondVar call_ended_;
  uint64_t next_call_ GUARDED_BY(tasks_mutex_) = 0;
  std::set<uint64_t> calls_ GUARDED_BY(tasks_mutex_);         // the running calls of with_interpreter()
  std::list<BackgroundTask> tasks_ GUARDED_BY(tasks_mutex_);  // Each runs one job at a time.
};

}  // namespace helium::layer
