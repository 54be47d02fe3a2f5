// For tests: a command dies, as by `kill -9`, at one of its steps. HELIUM_CLI_DIES_AT_STEP=N names the step, from 1 on. A step
// is a request to a daemon, a daemon's start or a write to .helium; it counts before and behind it.

#pragma once

#include <signal.h>

#include <atomic>
#include <cstdlib>

namespace helium::cluster {

inline void may_die_here() {
  static std::atomic<int> left{[] {
    const char* text = std::getenv("HELIUM_CLI_DIES_AT_STEP");
    return text == nullptr ? 0 : std::atoi(text);
  }()};
  if (left.load() > 0 && left.fetch_sub(1) == 1) raise(SIGKILL);
}

}  // namespace helium::cluster
