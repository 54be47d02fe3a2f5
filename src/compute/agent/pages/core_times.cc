#include "compute/agent/pages/core_times.h"

#include <sched.h>

#include <array>
#include <fstream>
#include <numeric>
#include <sstream>

namespace helium::agent {
namespace {

// Returns true if the cgroup or one of its ancestors has a CPU quota. `line` is from /proc/self/cgroup and has the form
// "ID:CONTROLLERS:PATH". A container sees its own cgroup as the root.
bool has_quota(const std::string& line, const std::filesystem::path& mount) {
  const size_t path_at = line.find(":/");
  const bool is_version_2 = line.starts_with("0::");
  if (path_at == std::string::npos || (!is_version_2 && !line.substr(0, path_at).contains("cpu"))) return false;
  for (std::filesystem::path group = line.substr(path_at + 2);; group = group.parent_path()) {
    int64_t quota = 0;  // The file contains "max" or -1 if there is no quota.
    std::ifstream(is_version_2 ? mount / group / "cpu.max" : mount / "cpu" / group / "cpu.cfs_quota_us") >> quota;
    if (quota > 0) return true;
    if (!group.has_relative_path()) return false;
  }
}

}  // namespace

std::optional<CoreTimes> read_core_times(const std::filesystem::path& root) {
  std::ifstream cgroups(root / "proc/self/cgroup");
  for (std::string line; std::getline(cgroups, line);) {
    if (has_quota(line, root / "sys/fs/cgroup")) return std::nullopt;
  }
  cpu_set_t allowed_cores;
  if (::sched_getaffinity(0, sizeof allowed_cores, &allowed_cores) != 0) return std::nullopt;
  CoreTimes times;
  std::ifstream stat(root / "proc/stat");
  for (std::string line; std::getline(stat, line) && line.starts_with("cpu");) {
    if (line.starts_with("cpu ")) continue;  // This line is the total for the machine.
    std::istringstream fields(line.substr(3));
    size_t core = 0;
    std::array<uint64_t, 8> ticks{};  // user, nice, system, idle, iowait, irq, softirq, steal
    fields >> core;
    for (uint64_t& each : ticks) fields >> each;
    if (!fields || !CPU_ISSET(core, &allowed_cores)) continue;
    ++times.cores;
    times.idle += ticks[3] + ticks[4];
    times.total += std::reduce(ticks.begin(), ticks.end());
  }
  return times.cores > 0 ? std::optional(times) : std::nullopt;
}

}  // namespace helium::agent
