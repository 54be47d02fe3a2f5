// Scheduler takes the snapshots that backup schedules require. One thread calls tick() every few seconds, and the call
// may block. A snapshot that cannot be taken is logged once and retried at each tick.
#pragma once

#include <set>

#include "control/api/call.h"
#include "control/core/schedule.h"

namespace helium::control_api {

// Reads one entry of a request's `schedule` array. Throws if it is invalid.
ScheduleItem read_schedule_item(const Input& wanted);

class Scheduler {
 public:
  explicit Scheduler(Engine& engine) : engine_(engine) {}
  Status tick();

 private:
  Engine& engine_;
  std::set<std::string> complaints_;  // Ids of the branches whose failure was already logged.
};

}  // namespace helium::control_api
