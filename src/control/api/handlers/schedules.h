// Scheduler takes the snapshots that backup schedules require. One thread calls tick() every few seconds, and the call
// may block. A snapshot that cannot be taken is logged once and retried at each tick.
#pragma once

#include <set>

#include "control/api/call.h"
#include "control/core/schedule.h"

namespace helium::api {

// Reads one entry of a request's `schedule` array. Throws if it is invalid.
control::ScheduleItem read_schedule_item(const Input& input);

class Scheduler {
 public:
  explicit Scheduler(control::Engine& engine) : engine_(engine) {}
  Status tick();

 private:
  control::Engine& engine_;
  std::set<std::string> failing_branches_;  // Ids of the branches whose failure was already logged.
};

}  // namespace helium::api
