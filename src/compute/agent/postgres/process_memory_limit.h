// ProcessMemoryLimit limits the private memory of each PostgreSQL process to half of the endpoint's memory limit.
//
// A query that needs more then fails with PostgreSQL's error "out of memory". At the endpoint's own limit, the kernel
// would kill a process instead, which ends all sessions. The file layer applies the same limit to all parallel
// statements together (compute/vfs/preload/postgres/parallel_memory.h). One object serves one postmaster. Not thread
// safe. Source: RLIMIT_DATA in getrlimit(2).

#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <utility>

namespace helium::agent {

class ProcessMemoryLimit {
 public:
  // `limit_file` contains the endpoint's limit in bytes. If the name is empty, the object does nothing.
  ProcessMemoryLimit(std::string limit_file, pid_t postmaster)
      : limit_file_(std::move(limit_file)), postmaster_(postmaster) {}

  // Applies the endpoint's limit if it has changed. The postmaster must not have been reaped.
  void update();

 private:
  const std::string limit_file_;
  const pid_t postmaster_;
  uint64_t applied_bytes_ = 0;
};

}  // namespace helium::agent
