// Readiness notification. The process that starts a daemon passes it a pipe, and the daemon writes one byte to the pipe
// when it is ready. The parent therefore does not need to poll.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <atomic>
#include <cstdlib>

namespace helium {

inline constexpr const char* kReadyPipeVariable = "HELIUM_READY_FD";
inline std::atomic<int> ready_pipe{-1};

// Takes the pipe's descriptor from the environment. Call it in main(), before starting any thread or child process.
inline void take_ready_pipe() {
  const char* number = std::getenv(kReadyPipeVariable);
  if (number != nullptr && ::fcntl(std::atoi(number), F_SETFD, FD_CLOEXEC) == 0) ready_pipe = std::atoi(number);
  ::unsetenv(kReadyPipeVariable);
}

// Notifies the parent that the daemon is ready. Any thread may call it, and only the first call has an effect. SIGPIPE
// must be ignored.
inline void notify_ready() {
  const int write_end = ready_pipe.exchange(-1);
  if (write_end < 0) return;
  [[maybe_unused]] const ssize_t written = ::write(write_end, "\n", 1);
  ::close(write_end);
}

}  // namespace helium
