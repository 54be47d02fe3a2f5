// Lets a simulation test turn a failed CHECK into an exception. One process runs many simulated schedules (sequences of
// events and faults), and a failure in one of them must not abort the others.

#pragma once

#include <string>

namespace helium {

struct CheckFailed {
  std::string what;
};
// Makes every later CHECK failure in this process throw CheckFailed. Never call this in a daemon.
void throw_on_failed_check();

}  // namespace helium
