#include "compute/agent/postgres/process_memory_limit.h"

#include <sys/resource.h>

#include <algorithm>
#include <fstream>

#include "common/wire/compute_units.h"
#include "compute/agent/postgres/postgres_process.h"

namespace helium::agent {
namespace {

// Changes only the soft limit, so that it can be raised again. The calls fail only if the process has exited.
void set_data_limit(pid_t pid, uint64_t bytes) {
  rlimit limit{};
  if (::prlimit(pid, RLIMIT_DATA, nullptr, &limit) != 0) return;
  limit.rlim_cur = std::min<rlim_t>(bytes, limit.rlim_max);
  ::prlimit(pid, RLIMIT_DATA, &limit, nullptr);
}

}  // namespace

void ProcessMemoryLimit::update() {
  uint64_t bytes = 0;
  if (limit_file_.empty() || !(std::ifstream(limit_file_) >> bytes) || bytes == applied_bytes_) return;
  applied_bytes_ = bytes;
  // The limit of a frozen endpoint can be below that of the smallest size. It must not apply to the first queries after
  // a thaw.
  bytes = std::max(bytes, wire::memory_of_units(wire::kUnitsMin));
  // The postmaster is first, so that a child which it starts meanwhile inherits the limit.
  set_data_limit(postmaster_, bytes / 2);
  for (const pid_t child : children_of(postmaster_)) set_data_limit(child, bytes / 2);
}

}  // namespace helium::agent
