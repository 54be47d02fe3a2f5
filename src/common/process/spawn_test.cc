// Each test starts a program that prints a property of its own process.

#include "common/process/spawn.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include <thread>

#include "common/io/untrusted_file.h"

namespace helium::process {
namespace {

using testing::HasSubstr;

int wait_for_exit(pid_t pid) {
  int status = 0;
  EXPECT_EQ(::waitpid(pid, &status, 0), pid);
  return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

// Runs the program to its end, and returns what it wrote to stdout and stderr.
std::string output_of(SpawnOptions options, int expected_status = 0) {
  const Fd output(::memfd_create("output", MFD_CLOEXEC));
  options.stdout_fd = options.stderr_fd = output.get();
  EXPECT_EQ(wait_for_exit(spawn(options).value()), expected_status);
  return read_file_tail(output, 1 << 20);
}

TEST(Spawn, SetsTheEnvironmentTheDirectoryAndTheStreams) {
  for (const bool use_vfork : {false, true}) {
    EXPECT_EQ(output_of({.argv = {"/bin/sh", "-c", "echo $A$HOME; pwd >&2; /bin/readlink /proc/self/fd/0"},
                         .environment = std::vector<std::string>{"A=b"},
                         .working_dir = "/usr",
                         .stdin_fd = kDevNull,
                         .use_vfork = use_vfork}),
              "b\n/usr\n/dev/null\n");
  }
}

TEST(Spawn, PassesOnlyTheSelectedDescriptors) {
  const Fd selected(::open("/dev/null", O_RDONLY | O_CLOEXEC)), other(::open("/dev/null", O_RDONLY));
  SpawnOptions options{.argv = {"/bin/readlink", fmt::format("/proc/self/fd/{}", selected.get()),
                                fmt::format("/proc/self/fd/{}", other.get())},
                       .inherited_fds = {selected.get()}};
  EXPECT_EQ(output_of(options), "/dev/null\n/dev/null\n");
  options.close_other_fds = true;
  EXPECT_EQ(output_of(options, 1), "/dev/null\n");
}

TEST(Spawn, ResetsSignalsOnlyOnRequest) {
  const auto previous_handler = ::signal(SIGPIPE, SIG_IGN);
  std::thread([] {
    sigset_t blocked;
    sigemptyset(&blocked);
    sigaddset(&blocked, SIGTERM);
    ::pthread_sigmask(SIG_SETMASK, &blocked, nullptr);
    for (const bool reset : {false, true}) {
      const std::string status =
          output_of({.argv = {"/bin/cat", "/proc/self/status"}, .unblock_signals = reset, .default_sigpipe = reset});
      const auto contains = [&](const char* set, int number) {
        return (std::stoull(status.substr(status.find(set) + 8), nullptr, 16) >> (number - 1) & 1) != 0;
      };
      EXPECT_EQ(contains("SigBlk:\t", SIGTERM), !reset);
      EXPECT_EQ(contains("SigIgn:\t", SIGPIPE), !reset);
    }
  }).join();
  ::signal(SIGPIPE, previous_handler);
}

TEST(Spawn, StartsANewSessionOnlyOnRequest) {
  for (const bool new_session : {false, true}) {
    const pid_t pid = spawn({.argv = {"/bin/sleep", "60"}, .new_session = new_session}).value();
    EXPECT_EQ(::getsid(pid), new_session ? pid : ::getsid(0));
    ::kill(pid, SIGKILL);
    wait_for_exit(pid);
  }
}

TEST(Spawn, TheChildDiesWithTheCallingThreadEvenAsAnotherUser) {
  SpawnOptions options{.argv = {"/bin/sleep", "60"}, .die_with_parent = true};
  if (::geteuid() == 0) options.user = UserIds{12345, 12345, {}};
  pid_t pid = 0;
  std::thread([&] { pid = spawn(options).value(); }).join();
  EXPECT_EQ(wait_for_exit(pid), 128 + SIGKILL);
}

TEST(Spawn, ChangesTheUserAndTheGroups) {
  if (::geteuid() != 0) GTEST_SKIP() << "only root can change the user";
  EXPECT_EQ(
      output_of({.argv = {"/bin/sh", "-c", "id -u; id -G"}, .working_dir = "/", .user = UserIds{123, 456, {789}}}),
      "123\n456 789\n");
  EXPECT_THAT(user_ids_with_groups({"no such user", 123, 456}).supplementary_groups, testing::ElementsAre(456));
}

TEST(Spawn, ADaemonDoesNotLoseASignalThatItsParentIgnores) {
  const auto previous = ::signal(SIGINT, SIG_IGN);
  const pid_t pid = spawn({.argv = {"/bin/sleep", "60"}, .unblock_signals = true}).value();
  ::signal(SIGINT, previous);
  ::kill(pid, SIGINT);
  int status = 0;
  ASSERT_EQ(::waitpid(pid, &status, 0), pid);
  EXPECT_TRUE(WIFSIGNALED(status));
}

TEST(Spawn, AFailureIsReturnedAsAnError) {
  const Result<pid_t> missing = spawn({.argv = {"/no/such/program"}});
  ASSERT_FALSE(missing);
  EXPECT_EQ(missing.error().code, ErrorCode::kIo);
  EXPECT_THAT(missing.error().message, HasSubstr("/no/such/program"));
  const Result<pid_t> refused = spawn({.argv = {"/bin/true"}, .before_exec = [] {
                                         errno = EEXIST;
                                         return false;
                                       }});
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, ErrorCode::kExists);
}

TEST(Spawn, WithAPrefixAFailureIsPrintedByTheChild) {
  EXPECT_EQ(output_of({.argv = {"/no/such/program"}, .failure_prefix = "FATAL:  "}, kExecFailedStatus),
            "FATAL:  could not run '/no/such/program': No such file or directory\n");
}

}  // namespace
}  // namespace helium::process
