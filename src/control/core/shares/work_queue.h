// WorkQueue runs the leader's background work: the steps of operations, the reconcilers, and the tasks that those
// start.
//
// It has no thread and no timer. Its host calls start_due(), and supplies the threads and the clock, so a simulation
// can replace them. Thread safe.

#pragma once

#include <chrono>
#include <deque>
#include <functional>
#include <future>
#include <list>
#include <map>
#include <string>
#include "common/base/result.h"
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

// Each kind of task has limits of its own, so tasks that hang delay no other kind. Within a kind, each owner, such as
// a project, gets only a share of the threads.
struct TaskKind {
  std::string_view name;  // It must point to static storage.
  size_t running_max = 64, running_per_owner = 1;
};

class WorkQueue {
 public:
  using Time = std::chrono::steady_clock::time_point;
  using Duration = std::chrono::milliseconds;
  using Task = std::function<void()>;  // It may block, and must not throw.
  struct Host {
    std::function<void(Task)> execute;  // It must return before it runs the task, or use another thread.
    std::function<Time()> now = std::chrono::steady_clock::now;
    // Waits until a task has made the future ready, or the time has passed.
    std::function<void(const std::shared_future<void>&, Duration)> wait = [](const auto& future, Duration limit) {
      future.wait_for(limit);
    };
  };
  // How often the host calls start_due(). A task starts at the call that is nearest to its time.
  static constexpr Duration kTick{100};

  // The queue must outlive the tasks that it gives to the host.
  explicit WorkQueue(Host host) : host_(std::move(host)) {}
  const Host& host() const { return host_; }

  // An owner's tasks start in the order in which they become due. A delay occupies no thread.
  void submit(const TaskKind& kind, const std::string& owner, Task task, Duration delay = {});
  // Like submit(), but does nothing if the owner has a task of this kind that is running or due.
  void submit_if_idle(const TaskKind& kind, const std::string& owner, Task task);
  // A reconciler is due at once, and then `interval` after the end of each run. An exception counts as its error.
  void add_reconciler(std::string name, Duration interval, std::function<Status()> run);

  void start_due();
  std::vector<ReconcilerStatus> statuses() const;

 private:
  struct Share {
    size_t admitted = 0;  // These tasks are running, or are in Lane::waiting.
    std::deque<Task> waiting;
  };
  struct Lane {
    size_t running = 0;
    std::deque<Task> waiting;
    std::map<std::string, Share> shares;  // Only owners that have tasks.
  };
  struct Reconciler {
    const std::string name;
    const Duration interval;
    const std::function<Status()> run;
    std::optional<Time> started{}, ended{};
    std::string error{};
  };
  void enqueue(const TaskKind& kind, const std::string& owner, Task task) REQUIRES(mutex_);
  void advance(const TaskKind& kind, const std::string& owner) REQUIRES(mutex_);
  void run(Reconciler& reconciler);

  const Host host_;
  mutable Mutex mutex_;
  std::map<std::string_view, Lane> lanes_ GUARDED_BY(mutex_);  // By kind.
  std::multimap<Time, std::tuple<TaskKind, std::string, Task>> delayed_ GUARDED_BY(mutex_);
  std::list<Reconciler> reconcilers_ GUARDED_BY(mutex_);
};

}  // namespace helium::control
