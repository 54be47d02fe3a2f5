// Scheduler has the thread pools on which all stores of a process flush, compact and upload. The number
// of threads does not depend on the number of timelines.
//
// A pool runs one step of each ready task in turn, so a busy timeline cannot starve the others. A failing step is
// logged once and retried after a delay that doubles up to five seconds. Safe from any thread.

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

namespace helium::layer {

// The result of a step: when the next step of the task should run. kLater means after one second.
enum class NextStep { kWhenWoken, kAtOnce, kLater };

class Task;

// A pool of threads that runs the steps of tasks.
class Lane {
 public:
  // `what` is used in log messages, such as "<what> failed, retrying".
  Lane(std::string what, size_t threads);
  ~Lane();  // all tasks of the pool must be destroyed first

 private:
  friend class Task;
  using TimePoint = std::chrono::steady_clock::time_point;
  void work();
  void enqueue_locked(Task& task, std::chrono::milliseconds delay) REQUIRES(mutex_);
  void after_step_locked(Task& task, const Result<NextStep>& next) REQUIRES(mutex_);

  const std::string what_;
  Mutex mutex_;  // also guards the state of the tasks
  CondVar due_changed_, step_ended_;
  std::set<std::pair<TimePoint, Task*>> due_ GUARDED_BY(mutex_);
  bool stopping_ GUARDED_BY(mutex_) = false;
  std::vector<std::thread> threads_;
};

// A recurring background activity of one timeline. At most one of its steps runs at a time.
class Task {
 public:
  // A task with a null `lane` never runs.
  Task(Lane* lane, TimelineId timeline, std::function<Result<NextStep>()> step)
      : lane_(lane), timeline_(timeline), step_(std::move(step)) {}
  ~Task() { end(); }

  void wake();  // Ensures that a step starts after this call. Does not shorten the retry delay after a failure.
  void end();   // Stops the task and waits for a running step. Must not be called from a step.

 private:
  friend class Lane;
  Lane* const lane_;
  const TimelineId timeline_;
  const std::function<Result<NextStep>()> step_;
  Lane::TimePoint due_ GUARDED_BY(lane_->mutex_);
  std::chrono::milliseconds retry_delay_ GUARDED_BY(lane_->mutex_){0};  // 0 if the last step succeeded
  bool is_running_ GUARDED_BY(lane_->mutex_) = false;
  bool is_woken_ GUARDED_BY(lane_->mutex_) = false;
  bool has_ended_ GUARDED_BY(lane_->mutex_) = false;
};

struct Scheduler {
  Lane flushes{"layer flush", 2};
  Lane jobs{"layer compaction", std::max(2u, std::thread::hardware_concurrency() / 4)};
  Lane uploads{"layer upload", 4};

  static const std::shared_ptr<Scheduler>& process_wide();
};

}  // namespace helium::layer
