// Whoever starts a daemon need not ask again and again whether it is ready: it hands it a pipe, which gets a byte then.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <atomic>
#include <cstdlib>

namespace helium {

inline constexpr const char* kReadyPipeVariable = "HELIUM_READY_FD";
inline std::atomic<int> ready_pipe{-1};

// In main, before any thread or child.
inline void take_ready_pipe() {
  const char* number = std::getenv(kReadyPipeVariable);
  if (number != nullptr && ::fcntl(std::atoi(number), F_SETFD, FD_CLOEXEC) == 0) ready_pipe = std::atoi(number);
  ::unsetenv(kReadyPipeVariable);
}

// From any thread; the first call counts. SIGPIPE must be ignored.
inline void announce_ready() {
  const int end = ready_pipe.exchange(-1);
  if (end < 0) return;
  [[maybe_unused]] const ssize_t written = ::write(end, "\n", 1);
  ::close(end);
}

}  // namespace helium
