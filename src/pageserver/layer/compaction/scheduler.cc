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
}  // namespace

TaskPool::TaskPool(std::string activity, size_t threads) : activity_(std::move(activity)), ready_(threads) {
  while (threads_.size() <= threads) threads_.emplace_back([this] { run_worker(); });
}

TaskPool::~TaskPool() {
  {
    const MutexLock lock(mutex_);
    stopping_ = true;
    due_changed_.notify_all();
  }
  for (std::thread& thread : threads_) thread.join();
}

void TaskPool::run_worker() {
  enter_background_mode();
  MutexLock lock(mutex_);
  while (!stopping_) {
    const TimePoint now = std::chrono::steady_clock::now();
    for (; !due_.empty() && due_.begin()->first <= now; due_.erase(due_.begin())) {
      BackgroundTask& due = *due_.begin()->second;
      due.pool_->mutex_.assume_held();  // due.pool_ is this pool
      due.is_woken_ = true;             // so that wake() does not queue it again
      ready_.push(due.account_->tenant(), &due);
    }
    if (!ready_.can_start()) {
      if (due_.empty())
        due_changed_.wait(lock);
      else
        due_changed_.wait_until(lock, TimePoint(due_.begin()->first));
      continue;
    }
    BackgroundTask& task = *static_cast<BackgroundTask*>(ready_.start());
    if (ready_.can_start()) due_changed_.notify_one();
    task.pool_->mutex_.assume_held();  // task.pool_ is this pool
    task.is_running_ = true;
    task.is_woken_ = false;
    lock.unlock();
    const Result<NextStep> next = [&] {
      const AccountScope scope(*task.account_);
      return task.step_();
    }();
    lock.lock();
    ready_.finish(task.account_->tenant(), (std::chrono::steady_clock::now() - now) / std::chrono::microseconds(1));
    task.is_running_ = false;
    after_step_locked(task, next);
    step_ended_.notify_all();
  }
}

void TaskPool::after_step_locked(BackgroundTask& task, const Result<NextStep>& next) {
  task.pool_->mutex_.assume_held();  // task.pool_ is this pool
  if (task.is_stopped_ || (!next && next.error().code == ErrorCode::kCanceled)) return;
  const bool was_failing = task.retry_delay_ != kNoDelay;
  if (!next) {
    if (!was_failing)
      log::warn(activity_ + " failed, retrying", {{"timeline", task.timeline_}, {"error", next.error()}});
    task.retry_delay_ = kTaskBackoff.next(task.retry_delay_);
    return enqueue_locked(task, task.retry_delay_);
  }
  if (was_failing) log::info(activity_ + " succeeded after earlier failures", {{"timeline", task.timeline_}});
  task.retry_delay_ = kNoDelay;
  if (task.is_woken_ || *next == NextStep::kImmediately) return enqueue_locked(task, kNoDelay);
  if (*next == NextStep::kLater) enqueue_locked(task, kLaterDelay);
}

void TaskPool::enqueue_locked(BackgroundTask& task, std::chrono::milliseconds delay) {
  task.pool_->mutex_.assume_held();  // task.pool_ is this pool
  due_.erase({task.due_, &task});
  task.due_ = std::chrono::steady_clock::now() + delay;
  task.is_woken_ = delay == kNoDelay;
  due_.emplace(task.due_, &task);
  due_changed_.notify_all();
}

void BackgroundTask::wake() {
  if (pool_ == nullptr) return;
  const MutexLock lock(pool_->mutex_);
  if (std::exchange(is_woken_, true) || is_running_ || is_stopped_ || retry_delay_ != kNoDelay) return;
  pool_->enqueue_locked(*this, kNoDelay);
}

void BackgroundTask::stop() {
  if (pool_ == nullptr) return;
  MutexLock lock(pool_->mutex_);
  is_stopped_ = true;
  pool_->due_.erase({due_, this});
  pool_->ready_.remove(account_->tenant(), this);
  pool_->step_ended_.wait(lock, [this]() REQUIRES(pool_->mutex_) { return !is_running_; });
}

const std::shared_ptr<Scheduler>& Scheduler::process_wide() {
  static const auto scheduler = std::make_shared<Scheduler>();
  return scheduler;
}

}  // namespace helium::layer
