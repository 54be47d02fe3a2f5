#include "pageserver/layer/compaction/scheduler.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/backoff.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/compaction/background.h"

namespace helium::layer {
namespace {
constexpr Backoff kTaskBackoff{std::chrono::milliseconds(100), std::chrono::milliseconds(5000)};
constexpr std::chrono::milliseconds kLaterDelay{1000}, kNoDelay{0};
}

Lane::Lane(std::string what, size_t threads) : what_(std::move(what)) {
  while (threads_.size() < threads) threads_.emplace_back([this] { work(); });
}

Lane::~Lane() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    due_changed_.notify_all();
  }
  for (std::thread& thread : threads_) thread.join();
}

void Lane::work() {
  work_in_background();
  MutexLock lock(mutex_);
  while (!stopping_) {
    if (due_.empty()) {
      due_changed_.wait(lock);
      continue;
    }
    const TimePoint when = due_.begin()->first;
    Task& task = *due_.begin()->second;
    if (when > std::chrono::steady_clock::now()) {
      due_changed_.wait_until(lock, when);
      continue;
    }
    due_.erase(due_.begin());
    task.lane_->mutex_.assume_held();  // task.lane_ is this pool
    task.is_running_ = true;
    task.is_woken_ = false;
    lock.unlock();
    const Result<NextStep> next = task.step_();
    lock.lock();
    task.is_running_ = false;
    after_step_locked(task, next);
    step_ended_.notify_all();
  }
}

void Lane::after_step_locked(Task& task, const Result<NextStep>& next) {
  task.lane_->mutex_.assume_held();  // task.lane_ is this pool
  if (task.has_ended_ || (!next && next.error().code == ErrorCode::kCanceled)) return;
  const bool was_failing = task.retry_delay_ != kNoDelay;
  if (!next) {
    if (!was_failing) log::warn(what_ + " failed, retrying", {{"timeline", task.timeline_}, {"error", next.error()}});
    task.retry_delay_ = kTaskBackoff.next(task.retry_delay_);
    return enqueue_locked(task, task.retry_delay_);
  }
  if (was_failing) log::info(what_ + " succeeded after earlier failures", {{"timeline", task.timeline_}});
  task.retry_delay_ = kNoDelay;
  if (task.is_woken_ || *next == NextStep::kAtOnce) return enqueue_locked(task, kNoDelay);
  if (*next == NextStep::kLater) enqueue_locked(task, kLaterDelay);
}

void Lane::enqueue_locked(Task& task, std::chrono::milliseconds delay) {
  task.lane_->mutex_.assume_held();  // task.lane_ is this pool
  due_.erase({task.due_, &task});
  task.due_ = std::chrono::steady_clock::now() + delay;
  task.is_woken_ = delay == kNoDelay;
  due_.emplace(task.due_, &task);
  due_changed_.notify_all();
}

void Task::wake() {
  if (lane_ == nullptr) return;
  const MutexLock lock(lane_->mutex_);
  if (std::exchange(is_woken_, true) || is_running_ || has_ended_ || retry_delay_ != kNoDelay) return;
  lane_->enqueue_locked(*this, kNoDelay);
}

void Task::end() {
  if (lane_ == nullptr) return;
  MutexLock lock(lane_->mutex_);
  has_ended_ = true;
  lane_->due_.erase({due_, this});
  lane_->step_ended_.wait(lock, [this]() REQUIRES(lane_->mutex_) { return !is_running_; });
}

const std::shared_ptr<Scheduler>& Scheduler::process_wide() {
  static const auto scheduler = std::make_shared<Scheduler>();
  return scheduler;
}

}  // namespace helium::layer
