// Checks whether a process is still running. kill(pid, 0) is not enough, because it also succeeds for a zombie, and for
// an unrelated process that has received the same pid.
//
// Errors: If /proc cannot be read, the result is that of kill(pid, 0). errno is preserved.
// Threads: Thread-safe, and usable inside PostgreSQL, because nothing here allocates or uses a call that the file layer
// intercepts.
// Source: proc(5), "/proc/pid/stat".

#pragma once

#include <cstdint>

namespace helium::vfs {

struct ProcessIdentity {
  uint32_t pid = 0;
  uint64_t start_ticks = 0;  // Clock ticks from boot to the start of the process, or 0 if unknown.
};

ProcessIdentity own_identity();

// Returns true if the process is gone, if it is a zombie, or if its pid now belongs to another process. A stopped
// process has not ended. Each call reads a file in /proc, so keep it off fast paths.
bool has_exited(ProcessIdentity process);

}  // namespace helium::vfs
