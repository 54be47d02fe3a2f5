// Tells whether a process still runs. kill(pid, 0) cannot: it also succeeds for a zombie, and for an unrelated process
// that has received the same pid.
//
// Errors: where /proc cannot be read, the answer is that of kill(pid, 0). errno is preserved.
// Threads: any, also inside PostgreSQL: nothing here allocates or uses a call that the file layer replaces.
// Source: proc(5), "/proc/pid/stat".

#pragma once

#include <cstdint>

namespace helium::vfs {

struct ProcessIdentity {
  uint32_t pid = 0;
  uint64_t start_ticks = 0;  // clock ticks from boot to the start of the process; 0 if that is not known
};

ProcessIdentity own_identity();

// Returns true if the process is gone, if it is a zombie, or if its pid now belongs to another process. A stopped
// process has not ended. Each call reads a file in /proc, so keep it off fast paths.
bool has_ended(ProcessIdentity process);

}  // namespace helium::vfs
