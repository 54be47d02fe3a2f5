// PostmasterWatch finds out whether logins wait for a postmaster that hangs, or whether one of its processes has been
// stopped.
//
// It runs no SQL, so locks, long queries and missing pages do not affect it. It never blocks. One thread may use it.

#pragma once

#include "common/io/fd.h"
#include "common/process/hang_watch.h"

namespace helium::agent {

class PostmasterWatch {
 public:
  PostmasterWatch(pid_t pid, uint16_t port) : pid_(pid), port_(port) {}

  // Returns for how long PostgreSQL has hung. Call it about once a second.
  std::chrono::milliseconds check();

 private:
  bool accepts_logins();
  bool has_stopped_child();

  const pid_t pid_;
  const uint16_t port_;
  Fd probe_;  // A connection to which the postmaster has not responded yet.
  pid_t stopped_child_ = 0;
  uint64_t checks_ = 0;
  process::HangWatch hang_;
};

}  // namespace helium::agent
