// ReconcilerQueue runs the leader's recurring work, and records how each run has ended.
//
// It has no thread and no timer: its host calls start_due(), and supplies the clock and the threads. A reconciler never
// runs twice at once, so one that hangs occupies one thread and delays no other. Thread safe.
#pragma once

#include <chrono>
#include <functional>
#include <list>

#include "common/base/text/fields.h"
#include "common/base/threads/mutex.h"

namespace helium::control {

struct ReconcilerStatus {
  std::string name;
  std::optional<int64_t> seconds_since_run{};  // It is absent until the first run has ended.
  std::optional<int64_t> running_seconds{};    // It is absent between runs.
  std::string error{};                         // of the last run
};
HELIUM_FIELDS(ReconcilerStatus, name, seconds_since_run, running_seconds, error)

class ReconcilerQueue {
 public:
  using Time = std::chrono::steady_clock::time_point;
  using Executor = std::function<void(std::function<void()>)>;
  // How often the host calls start_due(). A reconciler starts at the call that is nearest to its time.
  static constexpr std::chrono::milliseconds kTick{100};

  // The queue must outlive the tasks that it gives to `execute`.
  explicit ReconcilerQueue(Executor execute, std::function<Time()> clock = std::chrono::steady_clock::now)
      : execute_(std::move(execute)), clock_(std::move(clock)) {}

  // The reconciler is due at once, and then `interval` after the end of each run. An exception counts as its error.
  void add(std::string name, std::chrono::milliseconds interval, std::function<Status()> run);
  void start_due();
  std::vector<ReconcilerStatus> statuses() const;

 private:
  struct Reconciler {
    const std::string name;
    const std::chrono::milliseconds interval;
    const std::function<Status()> run;
    std::optional<Time> started{}, ended{};
    std::string error{};
  };
  void run(Reconciler& reconciler);

  const Executor execute_;
  const std::function<Time()> clock_;
  mutable Mutex mutex_;
  std::list<Reconciler> reconcilers_ GUARDED_BY(mutex_);
};

}  // namespace helium::control
