// Measures processes that have no cgroup of their own. Thread safe. Source: proc(5) of Linux 6.1.

#pragma once

#include <sys/types.h>
#include <cstdint>
#include <vector>

namespace helium::agent {

struct ProcessUsage {
  double cpu_seconds = 0;  // It includes the children that the processes have reaped.
  // An estimate: the private memory of all processes, and the most shared memory that one of them has accessed. The
  // exact number would need a walk through all their page tables.
  uint64_t memory_bytes = 0;
};

// Skips processes that have exited. List parents before their children, so that none is counted twice.
ProcessUsage measure_processes(const std::vector<pid_t>& pids);

}  // namespace helium::agent
