// Takes the snapshots that backup schedules ask for. One thread calls tick() every few seconds; it may block.
// One that cannot be taken now is logged once, and tried again at each tick.
#pragma once

#include <set>

#include "control_api/call.h"

namespace helium::control_api {

class Scheduler {
 public:
  explicit Scheduler(Engine& engine) : engine_(engine) {}
  Status tick();

 private:
  Engine& engine_;
  std::set<std::string> complaints_;  // ids of branches
};

}  // namespace helium::control_api
