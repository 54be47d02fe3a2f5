// Failpoints let a test kill a process with SIGKILL at an exact step, to check that the system recovers from a crash
// there. An environment variable selects the step, by number or by name. If it is not set, a failpoint does nothing.

#pragma once

#include <signal.h>

#include <atomic>
#include <cstdlib>
#include <string>
#include <string_view>

namespace helium {

// Thread safe. The constructor reads the environment variable once.
class Failpoint {
 public:
  explicit Failpoint(const char* variable) {
    const char* value = std::getenv(variable);
    selected_ = value == nullptr ? "" : value;
    remaining_hits_ = std::atoi(selected_.c_str());
  }

  // Returns true if the variable is a number, so that a later call of hit() will kill the process.
  bool is_counting() const { return remaining_hits_.load() > 0; }
  // Kills the process at the Nth call, counted from 1, where N is the value of the variable.
  void hit() {
    if (is_counting() && remaining_hits_.fetch_sub(1) == 1) raise(SIGKILL);
  }
  // Kills the process if the value of the variable is `step`, which must not be empty.
  void hit(std::string_view step) const {
    if (step == selected_) raise(SIGKILL);
  }

 private:
  std::string selected_;
  std::atomic<int> remaining_hits_;
};

inline constexpr const char* kCliFailpointVariable = "HELIUM_CLI_DIES_AT_STEP";

}  // namespace helium

namespace helium {

// Counts one step of a CLI command, and kills the process at step N if HELIUM_CLI_DIES_AT_STEP=N is set. Each request
// to a daemon, start of a daemon, and write to .helium counts as two steps, one before and one after the operation.
inline void hit_cli_failpoint() {
  static auto* const failpoint = new Failpoint(kCliFailpointVariable);  // Threads may use it after main() returns.
  failpoint->hit();
}

}  // namespace helium
