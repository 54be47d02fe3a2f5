// Goal: postmaster.pid is parsed correctly, and descendants are killed.

#include "compute/agent/postgres/postgres_process.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "compute/agent/postgres/log_tail.h"
#include "common/io/durable_file.h"

namespace helium::agent {
namespace {

TEST(PostmasterStatus, IsTheEighthLine) {
  const std::string head = "4711\n/proc/self/fd/7\n1795000000\n55432\n\n127.0.0.1\n  6553600\n";
  EXPECT_EQ(postmaster_status(head + "ready   \n"), "ready");
  EXPECT_EQ(postmaster_status(head + "starting\n"), "starting");
  EXPECT_EQ(postmaster_status(head), "");
  EXPECT_EQ(postmaster_status("4711\n/x\n"), "");
  EXPECT_EQ(postmaster_status(""), "");
}

TEST(EndDescendants, KillsOrphansThatHaveTheirOwnSession) {
  become_subreaper();
  int ends[2];
  ASSERT_EQ(::pipe(ends), 0);
  const Fd read_end(ends[0]);
  const pid_t child = ::fork();
  if (child == 0) {
    if (::fork() == 0) {
      const pid_t self = ::setsid();
      if (self > 0 && ::write(ends[1], &self, sizeof self) > 0) ::pause();
    }
    ::_exit(0);
  }
  ::close(ends[1]);
  pid_t orphan = 0;
  ASSERT_EQ(::read(read_end.get(), &orphan, sizeof orphan), ssize_t{sizeof orphan});
  ASSERT_EQ(::waitpid(child, nullptr, 0), child);

  EXPECT_TRUE(kill_and_reap_descendants(5));
  EXPECT_EQ(::kill(orphan, SIGKILL), -1) << "the orphan has survived";
  EXPECT_EQ(::waitpid(-1, nullptr, WNOHANG), -1);
}

TEST(LogTail, GivesTheLastLines) {
  char name[] = "/tmp/helium-tail-XXXXXX";
  const Fd file(::mkstemp(name));
  ASSERT_TRUE(pwrite_all(file, as_bytes("one\ntwo\nthree\nfour\n"), 0));
  EXPECT_EQ(last_lines(name, 2), "three\nfour");
  EXPECT_EQ(last_lines(name, 9), "one\ntwo\nthree\nfour");
  EXPECT_EQ(last_lines("/nowhere", 2), "");
  ::unlink(name);
}

}  // namespace
}  // namespace helium::agent
