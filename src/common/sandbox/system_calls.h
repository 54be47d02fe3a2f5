// The system calls that a program in a sandbox may make. All others fail with ENOSYS, and a call with the convention of
// another architecture kills the process. Source: seccomp(2).

#pragma once

#include "common/base/result.h"
#include "common/io/fd.h"

namespace helium::sandbox {

// Returns an in-memory file with the filter as a classic BPF program, positioned at its start. Errors: kIo.
// Unless the program `has_own_disk`, it cannot call fallocate(), which could take all free space at once.
Result<Fd> compile_system_call_filter(bool has_own_disk);

}  // namespace helium::sandbox
