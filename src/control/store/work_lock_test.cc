#include "common/state/work_lock.h"

#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <future>
#include <thread>

#include "common/base/failpoint.h"
#include "common/io/net.h"
#include "common/object_store/open_store.h"
#include "common/process/process.h"
#include "common/state/notice.h"
#include "control/store/cluster.h"

namespace helium::state {
namespace {

class WorkLockTest : public testing::Test {
 protected:
  static Cluster locate_in_new_directory() {
    std::string pattern = std::filesystem::temp_directory_path() / "work_lock_test_XXXXXX";
    ::setenv("HELIUM_REPO_DIR", ::mkdtemp(pattern.data()), 1);
    return Cluster::locate().value();
  }
  ~WorkLockTest() override {
    ::unsetenv("HELIUM_REPO_DIR");
    set_failpoints("");
    std::filesystem::remove_all(cluster_.dir());
  }

  bool another_thread_gets(const std::string& name, WorkLock::Mode mode = WorkLock::Mode::kExclusive) {
    const auto try_lock = [&] { return WorkLock::acquire(cluster_, name, Timeout(0), mode).has_value(); };
    return std::async(std::launch::async, try_lock).get();
  }

  Cluster cluster_ = locate_in_new_directory();
};

TEST_F(WorkLockTest, ExcludesOtherThreadsOnlyFromTheSameName) {
  {
    const WorkLock lock = WorkLock::acquire(cluster_, "a").value();
    EXPECT_TRUE(WorkLock::acquire(cluster_, "a", Timeout(0)));  // The holder may take it again, and still holds it.
    EXPECT_FALSE(another_thread_gets("a"));
    EXPECT_FALSE(another_thread_gets("a", WorkLock::Mode::kShared));
    EXPECT_TRUE(another_thread_gets("b"));
  }
  EXPECT_TRUE(another_thread_gets("a"));
}

TEST_F(WorkLockTest, SharedHoldersExcludeOnlyAnExclusiveOne) {
  const WorkLock lock = WorkLock::acquire(cluster_, "a", Timeout(0), WorkLock::Mode::kShared).value();
  EXPECT_TRUE(another_thread_gets("a", WorkLock::Mode::kShared));
  EXPECT_FALSE(another_thread_gets("a"));
}

TEST_F(WorkLockTest, ExcludesAnotherProcessUntilTheHolderDies) {
  const pid_t child = ::fork();
  if (child == 0) {
    const Result<WorkLock> lock = WorkLock::acquire(cluster_, "a");
    ::raise(SIGSTOP);
    ::_exit(0);
  }
  ASSERT_EQ(::waitpid(child, nullptr, WUNTRACED), child);
  EXPECT_TRUE(WorkLock::is_held(cluster_, "a"));
  EXPECT_FALSE(WorkLock::acquire(cluster_, "a", Timeout(5)));
  ::kill(child, SIGKILL);
  ::waitpid(child, nullptr, 0);
  EXPECT_FALSE(WorkLock::is_held(cluster_, "a"));
  EXPECT_TRUE(WorkLock::acquire(cluster_, "a", Timeout(0)));
}

TEST_F(WorkLockTest, SlowCallsUnderTheClusterLockAbort) {
  set_failpoints("check_blocking");
  for (const char* name : {"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"}) ::setenv(name, "test", 1);
  const auto store = open_store({cluster_.dir().string(), {}}).value();
  {
    const ClusterLock lock = cluster_.take_lock().value();
    EXPECT_DEATH((void)tcp_connect({"127.0.0.1", 1}, Timeout(1)), "network connection while holding the cluster lock");
    EXPECT_DEATH((void)process::run_program({"/bin/true"}, ""), "started a child process");
    EXPECT_DEATH(process::wait_until_stopped(cluster_.dir() / "none.pid", Timeout(0)), "waited for a process");
    EXPECT_DEATH((void)lock_daemons(cluster_), "waited for another lock");
    EXPECT_DEATH(WaitNotice("a daemon"), "began slow work");
    EXPECT_DEATH(std::this_thread::sleep_for(Timeout(1)), "slept");
    EXPECT_DEATH((void)store->get("key"), "used the object store");
    EXPECT_DEATH((void)open_store({"s3://bucket/prefix", {.endpoint = "http://127.0.0.1:1"}}), "request to S3");
  }
  EXPECT_TRUE(process::run_program({"/bin/true"}, ""));
}

}  // namespace
}  // namespace helium::state
