// Ensures that only the newest primary of a timeline has a PostgreSQL on this machine.
//
// Once a new primary has won a higher term, the safekeepers keep the old one from committing. But if its agent is
// stopped or cut off, its PostgreSQL is never notified and would serve stale rows from memory indefinitely. So all
// primaries of a timeline open one empty file, and each one locks the byte whose offset is its term (fcntl(2) record
// locks). The kernel then reports to a new primary which agents hold other terms, even if they are stopped, and it
// drops the lock of an agent that dies. Each primary takes its lock before it checks for others, so if two start at the
// same time, at least one sees the other. See docs/decisions/0019-restored-state-and-old-primaries.md.
//
// Ownership: the caller keeps the file open, and opens it only once, since closing it drops the process's locks.
// Threads: one at a time.

#pragma once

#include <cstdint>

#include "common/base/result.h"

namespace helium::agent {

class PrimaryLock {
 public:
  // `fd` is the timeline's lock file, open for reading. With -1, all methods do nothing.
  explicit PrimaryLock(int fd) : fd_(fd) {}

  // Announces that this agent was elected for `term`. Errors: kIo.
  Status acquire(uint64_t term);
  // Kills the PostgreSQL of every agent with an older term, unless it exits by itself within a short grace period.
  // Those agents keep running, and learn that they are fenced when they reach storage again.
  // Errors: kFenced if an agent on this machine holds a newer term. kTimeout if a process survives SIGKILL.
  Status kill_older_primaries() const;
  // Releases the lock on this agent's term. Call it when this agent's PostgreSQL has exited.
  void release();

 private:
  const int fd_;
  uint64_t term_ = 0;
};

}  // namespace helium::agent
