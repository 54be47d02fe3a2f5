// Reads /proc/PID/stat. Source: proc(5). The function is thread safe.

#pragma once

#include <sys/types.h>
#include <cstdint>
#include <optional>

namespace helium::process {

struct ProcessStat {
  char state = '?';
  uint64_t parent = 0;
  uint64_t flags = 0;
  uint64_t used_ticks = 0;  // Its processor time, and that of the children that it has waited for.
  uint64_t threads = 0;
  uint64_t start_ticks = 0;

  // The main thread can be a zombie while other threads are still exiting. The ports are free only after the last one.
  bool has_ended() const { return (state == 'Z' || state == 'X') && threads <= 1; }
  bool is_exiting() const {
    constexpr uint64_t kExiting = 0x4;  // PF_EXITING in the kernel's sched.h.
    return (flags & kExiting) != 0;
  }
};

// Returns nullopt if the process does not exist. With `thread`, it describes only that thread.
std::optional<ProcessStat> read_stat(pid_t pid, pid_t thread = 0);

}  // namespace helium::process
