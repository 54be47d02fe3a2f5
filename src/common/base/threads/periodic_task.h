// PeriodicTask calls a function repeatedly on a thread of its own, until it is stopped.

#pragma once

#include <chrono>
#include <functional>
#include <stop_token>
#include <thread>

namespace helium {

// Sleeps for `duration`. Returns false, and wakes early, if a stop is requested.
bool sleep_unless_stopped(const std::stop_token& stop, std::chrono::milliseconds duration);

// Destroying the task, or assigning to it, stops it and waits for a call that is in progress. The function must
// therefore not destroy its own task. The object is movable and not thread safe.
class PeriodicTask {
 public:
  enum class FirstRun { kAfterInterval, kImmediately };

  // Creates a task that does nothing.
  PeriodicTask() = default;
  // Starts the thread. `interval` is the time from the end of one call of `work` to the start of the next. A request on
  // `stop` also ends the task, which lets any thread stop it without waiting. Throws like std::jthread if the system
  // cannot create a thread.
  PeriodicTask(std::chrono::milliseconds interval, FirstRun first_run, std::function<void()> work,
               std::stop_token stop = {});

 private:
  std::jthread thread_;
};

}  // namespace helium
