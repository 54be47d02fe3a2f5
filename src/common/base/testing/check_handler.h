// Lets the simulation turn a failed CHECK into an exception, so that one failing schedule does not abort the process
// that runs all the other schedules.

#pragma once

#include <string>

namespace helium {

struct CheckFailed {
  std::string what;
};
// Makes every later CHECK failure in this process throw CheckFailed. Never call this in a daemon.
void throw_on_failed_check();

}  // namespace helium
