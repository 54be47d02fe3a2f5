// Scheduler takes the snapshots that backup schedules require. One thread calls tick() every few seconds. Each
// project's snapshots are taken in the background. A snapshot that cannot be taken is logged once and retried at each
// tick.
#pragma once

#include <set>

#include "common/base/threads/slow_scan.h"
#include "control/core/operations/engine.h"
#include "control/core/schedule.h"

namespace helium::api {

// Reads one entry of a request's `schedule` array. Throws if it is invalid.
control::ScheduleItem read_schedule_item(const Input& input);
// Returns the `schedule` array of a response.
json schedule_view(const control::Schedule& schedule);

class Scheduler {
 public:
  explicit Scheduler(control::Engine& engine) : engine_(engine) {}
  Status tick();

 private:
  void serve_schedule(state::Cluster& cluster, const std::string& project, const std::string& branch, int64_t hour);

  control::Engine& engine_;
  Mutex mutex_;
  // Snapshots become due at full hours. In between, only these branches are checked. The values are their projects.
  std::map<std::string, std::string> pending_ GUARDED_BY(mutex_);
  int64_t scanned_hour_ GUARDED_BY(mutex_) = 0;                // Hours since the Unix epoch.
  SlowScan scan_ GUARDED_BY(mutex_){std::chrono::seconds(0)};  // It finds recovered and purged branches.
  std::set<std::string> failing_branches_ GUARDED_BY(mutex_);  // Ids of the branches whose failure was already logged.
};

}  // namespace helium::api
