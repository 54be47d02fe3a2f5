// The cores and the memory that this process may use, and the sizes that the pageserver derives from them.
//
// Source: Documentation/admin-guide/cgroup-v2.rst and cgroup-v1/ of Linux 6.1. All functions are safe from any thread.

#pragma once

#include <algorithm>
#include <cstdint>
#include <filesystem>

namespace helium::layer {

struct MachineSize {
  unsigned cores = 1;
  uint64_t memory_bytes = 0;

  // The caches are small, because the kernel caches the compressed layers, and endpoints may share the machine.
  uint64_t index_cache_bytes() const { return memory_bytes / 16; }
  uint64_t data_cache_bytes() const { return memory_bytes / 128; }
  uint64_t version_cache_bytes() const { return memory_bytes / 64; }
  // The memory for WAL that is not in layer files yet.
  uint64_t ingest_bytes() const { return std::clamp(uint64_t{1} << 30, memory_bytes / 32, memory_bytes / 4); }
  unsigned job_threads() const { return std::max(2u, cores / 4); }
  uint64_t job_bytes_per_second() const { return uint64_t{job_threads()} * (128 << 20); }
};

// Reduces `size` to the limits of this process's cgroups and their ancestors. `root` is the directory that contains
// proc and sys.
MachineSize apply_cgroup_limits(MachineSize size, const std::filesystem::path& root);

// Returns the size as of the first call, which must come before the process gives up its access to /proc and /sys.
MachineSize own_machine_size();

}  // namespace helium::layer
