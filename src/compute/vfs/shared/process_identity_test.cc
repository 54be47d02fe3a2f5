// Goal: a zombie and a reused pid count as ended, and a stopped process does not.

#include "compute/vfs/shared/process_identity.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

namespace helium::vfs {
namespace {

TEST(ProcessIdentity, AZombieHasEndedAndAStoppedProcessHasNot) {
  const pid_t pid = fork();
  if (pid == 0) _exit(raise(SIGSTOP));
  const ProcessIdentity child{static_cast<uint32_t>(pid), 0};
  siginfo_t info{};
  ASSERT_EQ(waitid(P_PID, child.pid, &info, WSTOPPED), 0);
  EXPECT_FALSE(has_exited(child));
  kill(pid, SIGKILL);
  ASSERT_EQ(waitid(P_PID, child.pid, &info, WEXITED | WNOWAIT), 0);
  EXPECT_EQ(kill(pid, 0), 0);
  EXPECT_TRUE(has_exited(child));
  waitpid(pid, nullptr, 0);
  EXPECT_TRUE(has_exited(child));
}

TEST(ProcessIdentity, AnEarlierProcessWithTheSamePidHasEnded) {
  const ProcessIdentity self = own_identity();
  ASSERT_GT(self.start_ticks, 1u);
  EXPECT_FALSE(has_exited(self));
  EXPECT_TRUE(has_exited({self.pid, self.start_ticks - 1}));
}

}  // namespace
}  // namespace helium::vfs
