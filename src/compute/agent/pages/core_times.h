// Reads from Linux the CPU time of the cores that the calling thread may run on. Thread-safe.
// Source: proc(5), "/proc/stat"; cgroups(7).

#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>

namespace helium::agent {

// CPU time summed over the cores, in clock ticks since boot.
struct CoreTimes {
  uint64_t cores = 0;
  uint64_t idle = 0;   // Includes iowait.
  uint64_t total = 0;  // Includes steal time.
};

// `root` is the directory that contains proc and sys. Returns nullopt if the times cannot be read, or if a cgroup
// limits this process's CPU time, because the process cannot then freely use an idle core.
std::optional<CoreTimes> read_core_times(const std::filesystem::path& root = "/");

}  // namespace helium::agent
