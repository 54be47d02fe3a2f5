// Scheduler has the thread pools on which all stores of a process flush, compact and upload. The number
// of threads does not depend on the number of timelines.
//
// A pool serves the tenant whose steps have taken the least time, and runs one step of each of its ready tasks in turn.
// No tenant gets all threads. A failing step is logged once and retried after a delay that doubles up to five seconds.
// Safe from any thread.

#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <set>
#include <thread>
#include <vector>

#include "common/base/ids.h"
#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/compaction/machine_size.h"
#include "common/base/accounts/tenant_account.h"
#include "common/base/accounts/fair_queue.h"

namespace helium::layer {

// The result of a step: when the next step of the task should run. kLater means after one second.
enum class NextStep { kWhenWoken, kImmediately, kLater };

class BackgroundTask;

// A pool of threads that runs the steps of tasks.
class TaskPool {
 public:
  // `activity` names the pool's work in log messages. For example, "layer flush" gives "layer flush failed, retrying".
  // One tenant may use `threads` threads, and the pool has one more.
  TaskPool(std::string activity, size_t threads);
  ~TaskPool();  // all tasks of the pool must be destroyed first

 private:
  friend class BackgroundTask;
  using TimePoint = std::chrono::steady_clock::time_point;
  void run_worker();
  void enqueue_locked(BackgroundTask& task, std::chrono::milliseconds delay) REQUIRES(mutex_);
  void after_step_locked(BackgroundTask& task, const Result<NextStep>& next) REQUIRES(mutex_);

  const std::string activity_;
  Mutex mutex_;  // also guards the state of the tasks
  CondVar due_changed_, step_ended_;
  std::set<std::pair<TimePoint, BackgroundTask*>> due_ GUARDED_BY(mutex_);
  FairQueue ready_ GUARDED_BY(mutex_);  // Tasks move here from due_ when their time has come.
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_;
};

// A recurring background activity of one timeline. At most one of its steps runs at a time.
class BackgroundTask {
 public:
  // A task with a null `pool` never runs.
  BackgroundTask(TaskPool* pool, std::shared_ptr<TenantAccount> account, TimelineId timeline,
                 std::function<Result<NextStep>()> step)
      : pool_(pool), account_(std::move(account)), timeline_(timeline), step_(std::move(step)) {}
  ~BackgroundTask() { stop(); }

  void wake();  // Ensures that a step starts after this call. Does not shorten the retry delay after a failure.
  void stop();  // Stops the task and waits for a running step. Must not be called from a step.

 private:
  friend class TaskPool;
  TaskPool* const pool_;
  const std::shared_ptr<TenantAccount> account_;
  const TimelineId timeline_;
  const std::function<Result<NextStep>()> step_;
  TaskPool::TimePoint due_ GUARDED_BY(pool_->mutex_);
  std::chrono::milliseconds retry_delay_ GUARDED_BY(pool_->mutex_){0};  // 0 if the last step succeeded
  bool is_running_ GUARDED_BY(pool_->mutex_) = false;
  bool is_woken_ GUARDED_BY(pool_->mutex_) = false;
  bool is_stopped_ GUARDED_BY(pool_->mutex_) = false;
};

struct Scheduler {
  TaskPool flushes{"layer flush", 2};
  TaskPool jobs{"layer compaction", own_machine_size().job_threads()};
  TaskPool uploads{"layer upload", 4};

  static const std::shared_ptr<Scheduler>& process_wide();
};

}  // namespace helium::layer
