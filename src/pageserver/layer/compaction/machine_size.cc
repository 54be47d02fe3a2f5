#include "pageserver/layer/compaction/machine_size.h"

#include <sched.h>
#include <unistd.h>
#include <cmath>
#include <fstream>
#include <thread>

namespace helium::layer {

MachineSize apply_cgroup_limits(MachineSize size, const std::filesystem::path& root) {
  std::ifstream cgroups(root / "proc/self/cgroup");
  for (std::string id, controllers, path;
       std::getline(cgroups, id, ':') && std::getline(cgroups, controllers, ':') && std::getline(cgroups, path);) {
    // In a container, only the top directory may exist. It then has the container's limits.
    for (auto group = std::filesystem::path(path).relative_path();; group = group.parent_path()) {
      const std::filesystem::path dir = root / "sys/fs/cgroup" / controllers / group;
      const bool is_v2 = controllers.empty();
      if (uint64_t bytes = 0; std::ifstream(dir / (is_v2 ? "memory.max" : "memory.limit_in_bytes")) >> bytes)
        size.memory_bytes = std::min(size.memory_bytes, bytes);
      double quota = 0, period = 0;
      std::ifstream(dir / (is_v2 ? "cpu.max" : "cpu.cfs_quota_us")) >> quota >> period;
      if (!is_v2) std::ifstream(dir / "cpu.cfs_period_us") >> period;
      if (quota > 0 && period > 0)
        size.cores = static_cast<unsigned>(std::min<double>(size.cores, std::ceil(quota / period)));
      if (group.empty()) break;
    }
  }
  return size;
}

MachineSize own_machine_size() {
  static const MachineSize size = [] {
    cpu_set_t allowed;
    const unsigned cores = ::sched_getaffinity(0, sizeof allowed, &allowed) == 0
                               ? static_cast<unsigned>(CPU_COUNT(&allowed))
                               : std::thread::hardware_concurrency();
    return apply_cgroup_limits({cores, static_cast<uint64_t>(::sysconf(_SC_PHYS_PAGES) * ::sysconf(_SC_PAGESIZE))},
                               "/");
  }();
  return size;
}

}  // namespace helium::layer
