// Goal: the tightest limit of a cgroup counts. Method: directories that imitate /proc and /sys.

#include "pageserver/layer/compaction/machine_size.h"
#include <fstream>
#include "pageserver/layer/testing/test_support.h"

namespace helium::layer {
namespace {

TEST(MachineSize, FollowsTheLimitsOfCgroupsAndTheirAncestors) {
  const auto limited = [](const char* cgroups, std::map<std::string, const char*> files) {
    const TemporaryDir root;
    files["../../../proc/self/cgroup"] = cgroups;
    for (const auto& [name, text] : files) {
      const auto path = (root.path() / "sys/fs/cgroup" / name).lexically_normal();
      std::filesystem::create_directories(path.parent_path());
      std::ofstream(path) << text;
    }
    const MachineSize size = apply_cgroup_limits({8, 1000}, root.path());
    return std::pair<int, int>(size.cores, size.memory_bytes);
  };
  EXPECT_EQ(limited("0::/a\n", {{"a/memory.max", "max"}, {"a/cpu.max", "max 100"}}), std::pair(8, 1000));
  EXPECT_EQ(limited("0::/a/b\n", {{"a/memory.max", "300"}, {"a/b/memory.max", "400"}, {"cpu.max", "50 100"}}),
            std::pair(1, 300));
  EXPECT_EQ(limited("4:memory:/docker/a\n1:cpu,cpuacct:/\n", {{"memory/memory.limit_in_bytes", "200"},
                                                              {"cpu,cpuacct/cpu.cfs_quota_us", "250"},
                                                              {"cpu,cpuacct/cpu.cfs_period_us", "100"}}),
            std::pair(3, 200));
}

}  // namespace
}  // namespace helium::layer
