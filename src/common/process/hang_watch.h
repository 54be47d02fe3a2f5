// Tells a process that hangs from one that is only slow (docs/operations/failover.md).

#pragma once

#include <sys/types.h>
#include <chrono>
#include <optional>

namespace helium::process {

// Returns the time without progress after which a process counts as hung: 10 s, or HELIUM_HANG_TIMEOUT_SECONDS. Zero
// turns the detection off.
std::chrono::milliseconds hang_timeout();

// The states of proc(5). That of a process is the highest of its threads.
enum class ProcessState { kSleeping, kRunnable, kWaitsForDisk, kStopped };
ProcessState read_process_state(pid_t pid);

// Measures for how long a process has made no progress although it could. It does no I/O, and is not thread safe.
//
// A wait for the disk does not count, because a new process would have to wait too. The time in which the process is
// runnable counts little: it may be in an endless loop, but more likely the machine is overloaded. A gap between two
// calls counts as `longest_gap` at most, because the caller may have been paused together with the process.
class HangWatch {
 public:
  using Clock = std::chrono::steady_clock;

  explicit HangWatch(std::chrono::seconds longest_gap) : longest_gap_(longest_gap) {}
  HangWatch() = default;

  void on_progress(Clock::time_point now) {
    observed_at_ = now;
    hung_for_ = {};
  }
  // Returns the time so far.
  std::chrono::milliseconds on_no_progress(Clock::time_point now, ProcessState state);

 private:
  std::chrono::seconds longest_gap_{4};
  std::optional<Clock::time_point> observed_at_;
  Clock::duration hung_for_{};
};

}  // namespace helium::process
