// A failpoint for tests: the command kills itself with SIGKILL at the step that HELIUM_CLI_DIES_AT_STEP=N selects,
// counted from 1. Each request to a daemon, start of a daemon, and write to .helium counts twice, once before and once
// after it.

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
