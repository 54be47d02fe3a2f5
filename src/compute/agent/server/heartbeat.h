// Heartbeat: updates the agent's heartbeat file (common/wire/agent_heartbeat.h) for as long as the agent makes
// progress.
//
// Progress means that the main loop runs, that the cache's workers run, and that the status can be collected. Waiting
// for storage does not stop any of these.
// Ownership: its arguments outlive it. It creates the file in the current directory, and removes it at the end.
// Errors: none. If the file cannot be created, the agent runs without being watched. Threads: it runs its own.

#pragma once

#include "common/base/threads/periodic_task.h"
#include "common/io/fd.h"
#include "compute/agent/compute.h"
#include "compute/agent/server/database_checks.h"

namespace helium::agent {

class Heartbeat {
 public:
  Heartbeat(const Compute& compute, const DatabaseChecks& checks);
  ~Heartbeat();

 private:
  Fd file_;
  PeriodicTask task_;
};

}  // namespace helium::agent
