// What Linux tells of the cores that this thread may run on. `root` has proc and sys.
// Source: proc(5), "/proc/stat"; cgroups(7). Safe from any thread.

#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>

namespace helium::compute {

// Sums over the cores, in ticks since the machine began.
struct CoreTimes {
  uint64_t cores = 0;
  uint64_t idle = 0;  // also while the disk is waited for
  uint64_t all = 0;   // with what a virtual machine's host took
};

// Nothing where that cannot be read, or a cgroup limits this process's time: then an idle core is not its to use.
std::optional<CoreTimes> read_core_times(const std::filesystem::path& root = "/");

}  // namespace helium::compute
