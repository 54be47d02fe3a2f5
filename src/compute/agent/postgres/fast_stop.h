// Watches a fast shutdown of PostgreSQL. It keeps clients from delaying the shutdown, and reports when the shutdown has
// stalled and should be turned into an immediate shutdown.
//
// Clients get a few seconds to finish. After that, every process that still has a network connection is disconnected
// and terminated (compute/vfs/preload/postgres/shutdown.h). The shutdown has no time limit while it makes progress.
// Ownership: a plain value. Errors: none; a process that cannot be inspected shows no progress.
// Threads: not thread-safe.

#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <map>

namespace helium::agent {

// Returns whether the control file of the data directory shows that the shutdown checkpoint is complete.
bool has_shutdown_checkpoint(int pg_version);

class FastStop {
 public:
  using Clock = std::chrono::steady_clock;

  FastStop(pid_t postmaster, int pg_version, Clock::time_point now);

  // Call this often until the postmaster has exited. `storage_progress` is a number that changes when storage responds.
  // Returns true when the shutdown has stalled, and the caller should make it an immediate one.
  bool is_stalled(Clock::time_point now, uint64_t storage_progress);
  Clock::time_point progress_at() const { return progress_at_; }

 private:
  pid_t postmaster_;
  int pg_version_;
  Clock::time_point next_check_at_, progress_at_;
  bool has_disconnected_ = false;
  uint64_t storage_progress_ = 0;
  std::map<pid_t, uint64_t> written_bytes_;  // Bytes written by each child of the postmaster, as of the last check.
};

}  // namespace helium::agent
