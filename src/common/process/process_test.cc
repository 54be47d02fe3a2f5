// Goal: a daemon is found and stopped through its pid file, and no other process is ever signalled.

#include "common/process/process.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <fstream>
#include <thread>

namespace helium::process {
namespace {

namespace fs = std::filesystem;

class ProcessTest : public testing::Test {
 protected:
  ProcessTest() {
    std::string pattern = (fs::temp_directory_path() / "helium cli test XXXXXX").string();
    dir_ = mkdtemp(pattern.data());
    files_ = {dir_, dir_ / "daemon.pid", dir_ / "daemon.log"};
  }
  ~ProcessTest() override {
    signal_daemon(files_.pid_file, SIGKILL);
    wait_until_stopped(files_.pid_file, std::chrono::seconds(5));
    fs::remove_all(dir_);
  }
  void write(const fs::path& path, const std::string& text) { std::ofstream(path) << text; }

  fs::path dir_;
  DaemonFiles files_;
};

TEST_F(ProcessTest, ADaemonIsFoundAndSignalledAndItsPidFileRemoved) {
  const Result<pid_t> pid = spawn_daemon({"/bin/sleep", "60"}, files_);
  ASSERT_TRUE(pid) << pid.error().message;
  EXPECT_EQ(running_pid(files_.pid_file), *pid);
  EXPECT_FALSE(wait_until_stopped(files_.pid_file, std::chrono::milliseconds(20)));
  EXPECT_TRUE(signal_daemon(files_.pid_file, SIGTERM));
  EXPECT_TRUE(wait_until_stopped(files_.pid_file, std::chrono::seconds(5)));
  EXPECT_FALSE(fs::exists(files_.pid_file));
  EXPECT_FALSE(signal_daemon(files_.pid_file, SIGTERM));
}

TEST_F(ProcessTest, APidThatBelongsToAnotherProcessIsNeverSignalled) {
  const Result<pid_t> daemon = spawn_daemon({"/bin/sleep", "60"}, files_);
  ASSERT_TRUE(daemon);
  const DaemonFiles other{dir_, dir_ / "other.pid", dir_ / "other.log"};
  const Result<pid_t> bystander = spawn_daemon({"/bin/sleep", "60"}, other);
  ASSERT_TRUE(bystander);
  // Write the pid of an unrelated process (`bystander`) into the daemon's pid file. running_pid() must still return the
  // daemon, because the daemon holds the lock on the file.
  write(files_.pid_file, std::to_string(*bystander) + "\n");
  EXPECT_EQ(running_pid(files_.pid_file), *daemon);
  // Simulate a stale pid file: no process holds its lock, and an unrelated process has reused the pid in it.
  const DaemonFiles stale{dir_, dir_ / "stale.pid", dir_ / "stale.log"};
  write(stale.pid_file, std::to_string(*bystander) + "\n");
  EXPECT_EQ(running_pid(stale.pid_file), std::nullopt);
  EXPECT_FALSE(signal_daemon(stale.pid_file, SIGKILL));
  // Simulate a stale pid file of an adopted daemon, which is identified by an identity file and not by a
  // lock. The pid belongs to a running process, but the start time in the identity file does not match.
  write(fs::path(stale.pid_file) += ".identity", std::to_string(*bystander) + " started 1 boot x\n");
  EXPECT_FALSE(signal_daemon(stale.pid_file, SIGKILL));
  EXPECT_FALSE(has_exited(*bystander));
  EXPECT_TRUE(signal_daemon(other.pid_file, SIGKILL));
  EXPECT_TRUE(wait_until_stopped(other.pid_file, std::chrono::seconds(5)));
}

// Goal: a daemon is found even if its starter was killed right after the fork. Method: the starter is a separate
// process that dies as soon as the daemon exists, without writing anything.
TEST_F(ProcessTest, IsFoundThoughItsStarterWasKilled) {
  const pid_t starter = fork();
  ASSERT_GE(starter, 0);
  if (starter == 0) {
    const Result<pid_t> pid = spawn_daemon({"/bin/sleep", "60"}, files_);
    kill(getpid(), SIGKILL);
    _exit(pid ? 0 : 1);
  }
  waitpid(starter, nullptr, 0);
  const std::optional<pid_t> pid = running_pid(files_.pid_file);
  ASSERT_TRUE(pid);
  std::string number;
  std::ifstream(files_.pid_file) >> number;
  EXPECT_EQ(number, std::to_string(*pid));
  EXPECT_TRUE(signal_daemon(files_.pid_file, SIGTERM));
  EXPECT_TRUE(wait_until_stopped(files_.pid_file, std::chrono::seconds(5)));
}

// Goal: a process that has lost its lock but is still exiting is waited for, because it may still hold its ports.
// Method: the main thread of a child exits, and another thread delays the end of the process.
TEST_F(ProcessTest, AnExitingDaemonIsWaitedForAfterItHasLostItsLock) {
  constexpr const char* kProgram = R"python(
import ctypes, os, threading, time
def finish():
    while "State:\tZ" not in open(f"/proc/{os.getpid()}/status").read():
        time.sleep(0.001)
    os.closerange(3, 65536)
    open("unlocked", "w").close()
    time.sleep(0.3)
    os._exit(0)
threading.Thread(target=finish).start()
ctypes.CDLL(None).pthread_exit(None))python";
  const Result<pid_t> pid = spawn_daemon({"/usr/bin/python3", "-c", kProgram}, files_);
  ASSERT_TRUE(pid);
  while (!fs::exists(dir_ / "unlocked") && !has_exited(*pid)) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  ASSERT_TRUE(fs::exists(dir_ / "unlocked"));
  EXPECT_TRUE(wait_until_stopped(files_.pid_file, std::chrono::seconds(30)));
  EXPECT_TRUE(has_exited(*pid));
}

TEST_F(ProcessTest, ASecondDaemonWithTheSamePidFileIsRefused) {
  const Result<pid_t> first = spawn_daemon({"/bin/sleep", "60"}, files_);
  ASSERT_TRUE(first);
  const Result<pid_t> second = spawn_daemon({"/bin/sleep", "60"}, files_);
  ASSERT_FALSE(second);
  EXPECT_EQ(second.error().code, ErrorCode::kExists);
  EXPECT_EQ(running_pid(files_.pid_file), *first);
}

// A daemon's children inherit the descriptor but not the lock, so a child that outlives it is not taken for the daemon.
TEST_F(ProcessTest, ItsChildrenDoNotCountAsTheDaemon) {
  ASSERT_TRUE(spawn_daemon({"/bin/sh", "-c", "sleep 5 & echo $! > child; exec sleep 60"}, files_));
  pid_t child = 0;
  while (!(std::ifstream(dir_ / "child") >> child)) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  EXPECT_TRUE(signal_daemon(files_.pid_file, SIGKILL));
  EXPECT_TRUE(wait_until_stopped(files_.pid_file, std::chrono::seconds(5)));
  EXPECT_EQ(kill(child, SIGKILL), 0) << "the child must still be running, or the test proves nothing";
}

TEST_F(ProcessTest, ADaemonWithoutALockAndALostPidFileAreFound) {
  const DaemonFiles lost{dir_, dir_ / "lost.pid", dir_ / "lost.log"};
  const Result<pid_t> pid = spawn_daemon({"/bin/sleep", "60"}, lost);
  ASSERT_TRUE(pid);
  fs::remove(lost.pid_file);
  EXPECT_EQ(running_pid(lost.pid_file), std::nullopt);
  ASSERT_TRUE(adopt_daemon(*pid, lost));
  EXPECT_EQ(running_pid(lost.pid_file), *pid);
  EXPECT_TRUE(signal_daemon(lost.pid_file, SIGTERM));
  EXPECT_TRUE(wait_until_stopped(lost.pid_file, std::chrono::seconds(5)));
  EXPECT_FALSE(fs::exists(lost.pid_file));
}

TEST_F(ProcessTest, GarbageInAPidFileMeansNotRunning) {
  for (const char* text : {"", "\n", "-1\n", "0\n", "1\n", "abc", "99999999999999\n"}) {
    write(files_.pid_file, text);
    EXPECT_EQ(running_pid(files_.pid_file), std::nullopt) << text;
    EXPECT_FALSE(signal_daemon(files_.pid_file, SIGKILL)) << text;
  }
}

TEST_F(ProcessTest, OutputGoesToTheLogAndItsTailIsFound) {
  const Result<pid_t> pid = spawn_daemon({"/bin/sh", "-c", "pwd; for i in 1 2 3 4; do echo line $i >&2; done"}, files_);
  ASSERT_TRUE(pid);
  for (int i = 0; i < 500 && !has_exited(*pid); ++i) std::this_thread::sleep_for(std::chrono::milliseconds(10));
  EXPECT_EQ(log_tail(files_.log_file, 0, 2), "  line 3\n  line 4\n");
  EXPECT_THAT(log_tail(files_.log_file, 0, 99), testing::HasSubstr(dir_.string()));
  EXPECT_EQ(log_tail(files_.log_file, fs::file_size(files_.log_file), 5), "");
  EXPECT_EQ(log_tail(files_.log_file, fs::file_size(files_.log_file) + 1, 2), "  line 3\n  line 4\n")
      << "an offset past the end means that the log was rotated, so the new file must be read";
  EXPECT_EQ(log_tail(dir_ / "none", 0, 5), "");
}

TEST_F(ProcessTest, AFailedExecIsReturnedAsAnError) {
  const Result<pid_t> pid = spawn_daemon({"/no/such/program"}, files_);
  ASSERT_FALSE(pid);
  EXPECT_THAT(pid.error().message, testing::HasSubstr("/no/such/program"));
}

TEST_F(ProcessTest, AShortProgramIsRunWithItsInput) {
  const Result<ProgramResult> result = run_program({"/bin/sh", "-c", "cat >&2; exit 3"}, "what it reads\n");
  ASSERT_TRUE(result) << result.error().message;
  EXPECT_EQ(result->status, 3);
  EXPECT_EQ(result->error, "what it reads\n");
  EXPECT_FALSE(run_program({"/no/such/program"}, ""));
}

// Goal: a command that waits for a start by another process reports why that start fails, even if the daemon has
// already written the reason. It does not report the failure of an earlier start.
TEST_F(ProcessTest, TheLogOfARunningDaemonHasItsOwnErrorButNotAnEarlierOne) {
  write(files_.log_file, "an earlier error\n");
  fs::last_write_time(files_.log_file, fs::last_write_time(files_.log_file) - std::chrono::seconds(1));
  ASSERT_TRUE(spawn_daemon({"/bin/sleep", "60"}, files_));
  EXPECT_EQ(log_tail(files_.log_file, log_offset_of_running_daemon(files_), 1), "");

  std::ofstream(files_.log_file, std::ios::app) << "its own error\n";
  EXPECT_EQ(log_tail(files_.log_file, log_offset_of_running_daemon(files_), 1), "  its own error\n");
}

TEST_F(ProcessTest, AZombieCountsAsExited) {
  const Result<pid_t> pid = spawn_daemon({"/bin/true"}, files_);
  ASSERT_TRUE(pid);
  for (int i = 0; i < 500 && running_pid(files_.pid_file); ++i)
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  EXPECT_EQ(running_pid(files_.pid_file), std::nullopt);
}

// Goal: right after 'kill -9', a daemon is not reported as running. Method: use a process that takes a while to release
// its memory.
TEST_F(ProcessTest, AProcessThatWasJustKilledCountsAsExited) {
  // tail's memory grows without limit, because it buffers /dev/zero while it searches for a newline.
  const Result<pid_t> pid = spawn_daemon({"/usr/bin/tail", "/dev/zero"}, files_);
  ASSERT_TRUE(pid);
  constexpr uint64_t kPages = 5'000;
  uint64_t size = 0, resident = 0;
  while (resident < kPages) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
    ASSERT_FALSE(has_exited(*pid));
    std::ifstream(fmt::format("/proc/{}/statm", *pid)) >> size >> resident;
  }
  EXPECT_EQ(running_pid(files_.pid_file), *pid);
  ASSERT_EQ(kill(*pid, SIGKILL), 0);
  EXPECT_EQ(running_pid(files_.pid_file), std::nullopt);
}

}  // namespace
}  // namespace helium::process
