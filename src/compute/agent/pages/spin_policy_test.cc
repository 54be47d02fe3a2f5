// Goal: commits spin only if that avoids a sleep and takes no CPU time from other processes.
// Method: simulated periods, and handmade /proc and /sys files.

#include "compute/agent/pages/spin_policy.h"

#include <gtest/gtest.h>
#include <sched.h>
#include <unistd.h>

#include <fstream>

namespace helium::agent {
namespace {

class Spins : public ::testing::Test {
 protected:
  // Simulates `count` periods and returns one letter for each: 's' if the following period spins.
  std::string periods(int count, uint64_t syncs, uint64_t idle_percent, uint64_t in_vain = 0) {
    std::string seen;
    for (int i = 0; i < count; ++i) {
      times_.total += 100 * times_.cores;
      times_.idle += idle_percent * times_.cores;
      counts_ = {counts_.syncs + syncs, counts_.spins + syncs, counts_.spin_timeouts + in_vain};
      const auto spin = policy_.decide(counts_, [&] { return ++reads_, std::optional(times_); });
      seen += spin.count() > 0 ? 's' : '-';
    }
    return seen;
  }

  SpinPolicy policy_;
  CoreTimes times_{.cores = 2};
  vfs::WalChannel::Counts counts_;
  uint64_t reads_ = 0;
};

TEST_F(Spins, AreEnabledOnlyWithIdleCores) {
  EXPECT_EQ(periods(4, 200, 24), "----");
  EXPECT_EQ(periods(2, 200, 25), "ss");
  EXPECT_EQ(periods(7, 200, 0), "ssss---");
}

TEST_F(Spins, OneIdleCoreOfManyIsEnough) {
  times_.cores = 50;
  EXPECT_EQ(periods(3, 200, 1), "---");
  EXPECT_EQ(periods(1, 200, 2), "s");
}

TEST_F(Spins, IdleTimeWithoutCommitsIsIgnored) {
  EXPECT_EQ(periods(3, 19, 100), "---");
  EXPECT_EQ(reads_, 0u);
  EXPECT_EQ(periods(2, 200, 0), "--");
  EXPECT_EQ(periods(1, 200, 50), "s");
  EXPECT_EQ(periods(1, 0, 100), "-");
}

TEST_F(Spins, ASlowQuorumIsTriedAgainAfterABackoff) {
  EXPECT_EQ(periods(2, 200, 50), "-s");
  EXPECT_EQ(periods(1, 200, 50, 100), "s");
  EXPECT_EQ(periods(1, 200, 50, 101), "-");
  EXPECT_EQ(periods(26, 200, 50), std::string(25, '-') + "s");
}

TEST(CoreTimesOfLinux, CoverTheAllowedCoresAndAreAbsentUnderAQuota) {
  const std::filesystem::path root = ::testing::TempDir() + "helium_cores_" + std::to_string(::getpid());
  const auto idle_with = [&](const char* cgroups, const std::string& file, const char* quota) {
    const auto write = [&](const std::string& name, const std::string& text) {
      std::filesystem::create_directories((root / name).parent_path());
      std::ofstream(root / name) << text;
    };
    write("proc/stat", "cpu  0 9 9 9 9 9 9 9 9 9\ncpu" + std::to_string(::sched_getcpu()) +
                           " 1 2 4 8 16 32 64 128 256 512\ncpu99999 9 9 9 9 9 9 9 9 9 9\nintr 1 2\n");
    write("proc/self/cgroup", cgroups);
    write("sys/fs/cgroup/" + file, quota);
    const std::optional<CoreTimes> times = read_core_times(root);
    std::filesystem::remove_all(root);
    return times ? std::to_string(times->idle) + " of " + std::to_string(times->total) : "none";
  };
  EXPECT_EQ(idle_with("0::/a/b\n", "a/b/cpu.max", "max 100000\n"), "24 of 255");
  EXPECT_EQ(idle_with("0::/a/b\n", "a/cpu.max", "50000 100000\n"), "none");
  EXPECT_EQ(idle_with("0::/\n", "cpu.max", "50000 100000\n"), "none")
      << "a CPU quota on the root cgroup, as in a container, must be detected too";
  EXPECT_EQ(idle_with("4:cpu,cpuacct:/a\n", "cpu/a/cpu.cfs_quota_us", "-1\n"), "24 of 255");
  EXPECT_EQ(idle_with("4:cpu,cpuacct:/docker/a\n", "cpu/cpu.cfs_quota_us", "50000\n"), "none");
  EXPECT_FALSE(read_core_times(root));
}

}  // namespace
}  // namespace helium::agent
