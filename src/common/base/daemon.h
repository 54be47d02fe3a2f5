// Shutdown handling common to all daemons. A daemon blocks the stop signals, waits for SIGTERM or SIGINT, and then
// stops cleanly. It also exits if its directory is deleted.
//
// Call block_stop_signals() at the start of main(), before any thread is started, so that all threads inherit the
// signal mask. It also ignores SIGPIPE. wait_for_stop() then returns when a stop signal arrives.

#pragma once

#include <chrono>
#include <string>

namespace helium {

// Detects that a directory was deleted or replaced by another one. Not thread safe.
class DirWatch {
 public:
  explicit DirWatch(std::string dir);  // If the directory cannot be opened now, was_removed() always returns false.
  ~DirWatch();
  DirWatch(const DirWatch&) = delete;
  DirWatch& operator=(const DirWatch&) = delete;

  bool was_removed() const;
  const std::string& dir() const { return dir_; }

 private:
  const std::string dir_;
  int descriptor_;  // Holding the directory open prevents its inode number from being reused.
};

void block_stop_signals();

// Raises the soft limit on open file descriptors to the hard limit.
void raise_descriptor_limit();

// Waits for SIGTERM, SIGINT or SIGQUIT and returns the signal number. If the watched directory disappears, logs an
// error and exits immediately without cleanup, because there is nothing left to save.
int wait_for_stop(const DirWatch& dir);
// These overloads return 0 if `timeout` expires before a signal arrives. The first one checks the directory once,
// before it waits.
int wait_for_stop(const DirWatch& dir, std::chrono::milliseconds timeout);
int wait_for_stop(std::chrono::milliseconds timeout);

}  // namespace helium
