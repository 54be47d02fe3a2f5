#include "pageserver/layer/compaction/background.h"

#include <fstream>

#include "pageserver/layer/testing/test_support.h"

namespace helium::layer {
namespace {

TEST(Background, SessionsShareTheProcessorsUnlessACgroupDoes) {
  const auto by_session = [](const char* enabled, const char* cgroups, const std::string& file = "other") {
    const TemporaryDir root;
    const auto write = [&](const std::string& name, const char* text) {
      std::filesystem::create_directories((root.path() / name).parent_path());
      std::ofstream(root.path() / name) << text;
    };
    write("proc/sys/kernel/sched_autogroup_enabled", enabled);
    write("proc/self/cgroup", cgroups);
    write("sys/fs/cgroup/" + file, "100");
    return schedules_by_session(root.path());
  };
  EXPECT_TRUE(by_session("1", "0::/user.slice/a\n"));
  EXPECT_TRUE(by_session("1", "3:cpuset:/a\n1:cpu:/\n0::/\n"));
  EXPECT_FALSE(by_session("0", "0::/\n"));
  EXPECT_FALSE(by_session("1", "0::/user.slice/a\n", "user.slice/cpu.weight"));
  EXPECT_FALSE(by_session("1", "0::/\n", "cpu.weight"))
      << "a CPU controller on the root cgroup, as in a container, must be detected too";
  EXPECT_FALSE(by_session("1", "4:cpu,cpuacct:/docker/a\n"));
}

}  // namespace
}  // namespace helium::layer
