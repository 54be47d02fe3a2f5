// Goal: an agent counts as hung only for time in which it was watched and its heartbeat did not change.

#include "node/endpoints/hung_agents.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <spawn.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <thread>

namespace helium::node {
namespace {

TEST(HeartbeatWatch, CountsOnlyWatchedTimeWithoutAChange) {
  using std::chrono::seconds;
  using Heartbeat = HeartbeatWatch::Heartbeat;
  HeartbeatWatch watch;
  const auto at = [&](int second, std::optional<Heartbeat> heartbeat) {
    return watch.observe(HeartbeatWatch::Clock::time_point(seconds(second)), heartbeat);
  };
  EXPECT_EQ(at(100, Heartbeat{7, 50}), seconds(0));
  EXPECT_EQ(at(101, Heartbeat{7, 50}), seconds(1));
  EXPECT_EQ(at(900, Heartbeat{7, 50}), seconds(3)) << "time during which the whole machine was paused must not count";
  EXPECT_EQ(at(901, Heartbeat{7, 40}), seconds(0))
      << "a heartbeat that moves backward with the wall clock must reset the timer";
  EXPECT_EQ(at(902, Heartbeat{8, 40}), seconds(0))
      << "a new agent must reset the timer even if the heartbeat file is unchanged";
  EXPECT_EQ(at(903, std::nullopt), seconds(0));
  EXPECT_EQ(at(904, std::nullopt), seconds(0)) << "an agent without a heartbeat must not count as hung";
}

// posix_spawn() waits uninterruptibly until its child has called exec, and this child first opens a FIFO.
TEST(WaitsForDisk, SeesAnUninterruptibleThreadButNotAStoppedProcess) {
  const std::string fifo = ::testing::TempDir() + "helium_hung_agents_" + std::to_string(::getpid());
  ASSERT_EQ(::mkfifo(fifo.c_str(), 0600), 0);
  pid_t child = 0;
  std::thread spawner([&] {
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, fifo.c_str(), O_RDONLY, 0);
    char name[] = "cat";
    char* const arguments[] = {name, nullptr};
    EXPECT_EQ(::posix_spawn(&child, "/bin/cat", &actions, nullptr, arguments, environ), 0);
    posix_spawn_file_actions_destroy(&actions);
  });
  const auto becomes = [](pid_t pid, bool expected) {
    for (int tries = 0; tries < 3000; ++tries, std::this_thread::sleep_for(std::chrono::milliseconds(10))) {
      if ((process::read_process_state(pid) == process::ProcessState::kWaitsForDisk) == expected) return true;
    }
    return false;
  };
  EXPECT_TRUE(becomes(::getpid(), true));
  const int writer = ::open(fifo.c_str(), O_WRONLY | O_CLOEXEC);
  spawner.join();
  ::unlink(fifo.c_str());
  ASSERT_GT(child, 0);
  ::kill(child, SIGSTOP);
  ::waitpid(child, nullptr, WUNTRACED);
  EXPECT_TRUE(becomes(child, false));
  ::kill(child, SIGKILL);
  ::waitpid(child, nullptr, 0);
  ::close(writer);
}

}  // namespace
}  // namespace helium::node
