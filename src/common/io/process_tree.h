// Finds and kills the descendants of any process on this machine, by reading /proc (proc(5)).
//
// Each call reads one file for every process of the machine. Safe from any thread.

#pragma once

#include <sys/types.h>

#include <chrono>
#include <vector>

namespace helium {

// Returns the children of `root`, their children and so on. Zombies are left out.
std::vector<pid_t> living_descendants(pid_t root);

// Sends SIGKILL to all descendants of `root` until none is left; `root` itself is not signalled. `root` should be a
// subreaper (prctl(2)), or orphans escape. Returns false if some are still alive after `timeout`.
bool kill_descendants(pid_t root, std::chrono::milliseconds timeout);

}  // namespace helium
