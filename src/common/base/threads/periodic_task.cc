#include "common/base/threads/periodic_task.h"

#include <condition_variable>
#include <utility>

#include "common/base/threads/mutex.h"

namespace helium {

bool sleep_unless_stopped(const std::stop_token& stop, std::chrono::milliseconds duration) {
  // This mutex protects no data. It exists only because waiting on a condition variable requires a lock.
  Mutex mutex;
  MutexLock lock(mutex);
  std::condition_variable_any().wait_for(lock, stop, duration, [] { return false; });
  return !stop.stop_requested();
}

PeriodicTask::PeriodicTask(std::chrono::milliseconds interval, FirstRun first_run, std::function<void()> work,
                           std::stop_token stop)
    : thread_([interval, first_run, work = std::move(work), stop = std::move(stop)](const std::stop_token& destroyed) {
        std::stop_source either;
        const auto request_stop = [&either] { either.request_stop(); };
        const std::stop_callback on_stop(stop, request_stop), on_destroyed(destroyed, request_stop);
        if (first_run == FirstRun::kImmediately) work();
        while (sleep_unless_stopped(either.get_token(), interval)) work();
      }) {}

}  // namespace helium
