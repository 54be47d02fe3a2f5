// Tests the groups against the running kernel, with child processes in place of endpoints. The tests need root.
// test_cgroup_versions.py also runs them in a virtual machine, with each version of cgroups.

#include "node/limits/endpoint_groups.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include <algorithm>
#include <ctime>
#include <fstream>
#include <functional>

namespace helium::limits {
namespace {

constexpr uint64_t kMegabyte = 1 << 20;
constexpr double kUnitsOf64Megabytes = 1.0 / 64;

// ThreadSanitizer must not record the writes, because its records would also count against the group's limit.
__attribute__((no_sanitize("thread"))) void hold_memory(uint64_t bytes) {
  void* memory = ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  for (uint64_t offset = 0; offset < bytes; offset += 4096) static_cast<volatile char*>(memory)[offset] = 1;
}

// With v1, the test's groups stay below its own memory group. With v2, a group with processes cannot have children.
std::string own_v1_memory_group() {
  std::ifstream groups("/proc/self/cgroup");
  for (std::string line; std::getline(groups, line);) {
    if (line.contains(":memory:")) return line.substr(line.find(":/") + 1);
  }
  return "/";
}

class EndpointGroupsTest : public testing::Test {
 protected:
  void SetUp() override {
    const Result<Cgroup> root = Cgroup::root();
    if (!root) GTEST_SKIP() << root.error().message;
    parent_ = root->child(own_v1_memory_group()).child(fmt::format("helium-test-{}", ::getpid()));
    if (const Status created = parent_.create(); !created) GTEST_SKIP() << created.error().message;
    groups_.emplace(parent_, Capacity{parent_.available().cores, 512 * kMegabyte});
  }
  void TearDown() override {
    while (!children_.empty()) stop(children_.begin()->first);
    if (!groups_) return;
    groups_->remove_unused();
    EXPECT_FALSE(parent_.usage()) << "the parent still exists";
  }

  // Sizes are in multiples of 64 MB.
  static wire::ComputeUnits size(double min, double max) {
    return {min * kUnitsOf64Megabytes, max * kUnitsOf64Megabytes};
  }
  // Runs `work` in a process of the endpoint, which then stops itself. Returns false if the process has died instead.
  bool start(const std::string& name, wire::ComputeUnits units, const std::function<void()>& work = [] {}) {
    const Result<Cgroup> group = groups_->admit(name, units);
    EXPECT_TRUE(group) << group.error().message;
    const std::vector<Fd> files = group.value().open_for_join().value();
    const pid_t pid = ::fork();
    if (pid == 0) {
      ::prctl(PR_SET_PDEATHSIG, SIGKILL);
      if (!Cgroup::join(files)) ::_exit(1);
      work();
      ::raise(SIGSTOP);
      ::_exit(0);
    }
    int status = 0;
    ::waitpid(pid, &status, WUNTRACED);
    if (WIFSTOPPED(status)) children_[name] = pid;
    return WIFSTOPPED(status);
  }
  void stop(std::string name) {
    ::kill(children_.at(name), SIGKILL);
    ::waitpid(children_.at(name), nullptr, 0);
    children_.erase(name);
  }
  GroupUsage usage_of(const std::string& name) {
    const MachineLoad load = groups_->measure();
    const auto group = std::ranges::find(load.groups, name, &RunningGroup::endpoint);
    return group == load.groups.end() ? GroupUsage() : group->usage;
  }

  Cgroup parent_;
  std::optional<EndpointGroups> groups_;
  std::map<std::string, pid_t> children_;
};

TEST_F(EndpointGroupsTest, AFrozenEndpointDoesNotRunAndHasNoGuarantee) {
  ASSERT_TRUE(start("a", size(8, 8)));
  const std::filesystem::path freezer = groups_->by_endpoint().at("a").freezer_file();
  if (freezer.empty()) GTEST_SKIP() << "the freezer is not mounted";
  ASSERT_TRUE(Cgroup::set_frozen(freezer, true));
  const pid_t pid = children_.extract("a").mapped();
  ::kill(pid, SIGCONT);  // The process exits as soon as it runs.
  EXPECT_FALSE(groups_->admit("b", size(8, 8)));
  groups_->set_frozen_endpoints({"a"});
  EXPECT_TRUE(groups_->admit("b", size(8, 8)));
  ::usleep(100'000);
  EXPECT_EQ(::waitpid(pid, nullptr, WNOHANG), 0);
  ASSERT_TRUE(Cgroup::set_frozen(freezer, false));
  EXPECT_EQ(::waitpid(pid, nullptr, 0), pid);
}

TEST_F(EndpointGroupsTest, AFullMachineAdmitsAnEndpointOnlyAfterAnotherHasStopped) {
  ASSERT_TRUE(groups_->admit("never-started", size(8, 8)));
  ASSERT_TRUE(start("a", size(4, 8)) && start("b", size(4, 8)));
  const Result<Cgroup> refused = groups_->admit("c", size(1, 8));
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().message, "memory");
  stop("a");
  EXPECT_TRUE(start("c", size(4, 8)));
  EXPECT_EQ(parent_.child_names().size(), 2u);
  EXPECT_EQ(parent_.available().memory_bytes, 512 * kMegabyte);
}

TEST_F(EndpointGroupsTest, AHigherGuaranteeWaitsForCapacity) {
  ASSERT_TRUE(start("a", size(2, 4)) && start("b", size(2, 4)));
  const std::map<std::string, wire::ComputeUnits> wanted{{"a", size(6, 6)}, {"b", size(6, 6)}};
  ASSERT_TRUE(groups_->resize(wanted));
  EXPECT_EQ(usage_of("a").guaranteed_bytes, 384 * kMegabyte);
  EXPECT_EQ(usage_of("b").guaranteed_bytes, 128 * kMegabyte);
  EXPECT_EQ(usage_of("b").limit_bytes, 384 * kMegabyte);
  stop("a");
  ASSERT_TRUE(groups_->resize(wanted));
  EXPECT_EQ(usage_of("b").guaranteed_bytes, 384 * kMegabyte);
}

TEST_F(EndpointGroupsTest, ASmallerSizeLeavesSpaceForHeldMemoryAndSharedBuffers) {
  ASSERT_TRUE(start("busy", size(2, 64), [] { hold_memory(100 * kMegabyte); }));
  ASSERT_TRUE(start("idle", size(1, 64)) && start("large", size(5, 64)));
  ASSERT_TRUE(groups_->resize({{"busy", size(1, 1)}, {"idle", size(1, 1)}, {"large", size(1, 1)}}));
  EXPECT_GT(usage_of("busy").used_bytes, 90 * kMegabyte);
  EXPECT_GT(usage_of("busy").limit_bytes, usage_of("busy").used_bytes);
  EXPECT_LT(usage_of("busy").limit_bytes, 512 * kMegabyte);
  EXPECT_GT(usage_of("busy").guaranteed_bytes, 90 * kMegabyte);
  EXPECT_EQ(usage_of("idle").limit_bytes, 64 * kMegabyte);
  EXPECT_EQ(usage_of("large").limit_bytes, 160 * kMegabyte);
  EXPECT_EQ(usage_of("large").guaranteed_bytes, 160 * kMegabyte);
}

TEST_F(EndpointGroupsTest, OnlyTheProcessThatExceedsItsMemoryIsKilled) {
  ASSERT_TRUE(start("neighbour", size(2, 64), [] { hold_memory(100 * kMegabyte); }));
  ASSERT_TRUE(start("greedy", size(1, 2)));
  EXPECT_FALSE(start("greedy", size(1, 2), [] { hold_memory(200 * kMegabyte); }));
  EXPECT_GE(usage_of("greedy").oom_kills, 1u);
  EXPECT_GT(usage_of("neighbour").used_bytes, 90 * kMegabyte);
}

TEST_F(EndpointGroupsTest, DividedMemoryIsLentAndTakenBackForAGuarantee) {
  groups_->enable_memory_division();
  ASSERT_TRUE(start("greedy", size(1, 8), [] { hold_memory(300 * kMegabyte); }));
  ASSERT_TRUE(start("a", size(2, 8), [] { hold_memory(100 * kMegabyte); }));
  EXPECT_LE(usage_of("greedy").limit_bytes + usage_of("a").limit_bytes, 512 * kMegabyte);
  EXPECT_GT(usage_of("greedy").used_bytes, 290 * kMegabyte);

  ASSERT_TRUE(start("b", size(4, 4)));
  EXPECT_LT(usage_of("greedy").used_bytes, 130 * kMegabyte);
  EXPECT_GT(usage_of("a").used_bytes, 90 * kMegabyte);
  stop("greedy");
  stop("b");
  ASSERT_TRUE(groups_->resize({}));
  EXPECT_EQ(usage_of("a").limit_bytes, 512 * kMegabyte);

  groups_->set_frozen_endpoints({"a"});
  ASSERT_TRUE(start("c", size(1, 8)));
  EXPECT_LT(groups_->by_endpoint().at("a").usage().value().limit_bytes, 256 * kMegabyte);
  EXPECT_FALSE(groups_->readmit("a", size(1, 8)));
  ASSERT_TRUE(groups_->readmit("a", size(2, 8)));
  groups_->set_frozen_endpoints({});
  EXPECT_GT(usage_of("a").limit_bytes, 256 * kMegabyte);
  EXPECT_LE(usage_of("c").limit_bytes + usage_of("a").limit_bytes, 512 * kMegabyte);
}

TEST_F(EndpointGroupsTest, ProcessorTimeIsCountedAndLimited) {
  ASSERT_TRUE(start("a", size(1, 16), [] {
    while (std::clock() < CLOCKS_PER_SEC / 4) {
    }
  }));
  EXPECT_NEAR(usage_of("a").cpu_seconds, 0.3, 0.2);
  const Cgroup group = parent_.child(*parent_.child_names().begin());
  EXPECT_EQ(group.available().cores, 0.25);
  ASSERT_TRUE(groups_->resize({{"a", {kUnitsOf64Megabytes, wire::kUnitsMax}}}));
  EXPECT_EQ(group.available().cores, parent_.available().cores);
}

}  // namespace
}  // namespace helium::limits
