// Tests the error for a daemon that exits during startup.

#include "node/daemons/daemons.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <fstream>
#include <limits>

namespace helium::node {
namespace {

using ::testing::EndsWith;
using ::testing::HasSubstr;

// Returns the error message for a process that no longer exists and left `log` behind.
std::string startup_error(const std::string& log, uintmax_t log_offset = 0) {
  process::DaemonFiles files;
  files.log_file = ::testing::TempDir() + "helium-daemons-test-" + std::to_string(::getpid()) + ".log";
  std::ofstream(files.log_file) << log;
  constexpr pid_t kUnusedPid = std::numeric_limits<pid_t>::max();
  const Status ready = wait_until_ready("endpoint main", kUnusedPid, {"127.0.0.1", 1}, files, log_offset, Timeout(0),
                                        [](const std::string&) { return Readiness::kNotYet; });
  std::filesystem::remove(files.log_file);
  return ready ? "" : ready.error().message;
}

TEST(DaemonStartup, TheFinalErrorLineReplacesTheLog) {
  EXPECT_EQ(startup_error("starting\ncompute_ctl: the disk is full\n"),
            "endpoint main exited during startup: the disk is full");
}

TEST(DaemonStartup, TheErrorNamesTheDaemonWhateverTheWordingOfTheLine) {
  EXPECT_EQ(startup_error("compute_ctl: endpoint directory is locked\n"),
            "endpoint main exited during startup: endpoint directory is locked");
}

TEST(DaemonStartup, WithoutAFinalErrorLineTheErrorEndsWithTheLog) {
  EXPECT_THAT(startup_error("first\nsecond\n"), EndsWith(":\n  first\n  second"));
}

TEST(DaemonStartup, IgnoresTheLogOfEarlierRuns) {
  const std::string earlier = "compute_ctl: an old error\n";
  EXPECT_THAT(startup_error(earlier, earlier.size()), HasSubstr("wrote nothing"));
}

}  // namespace
}  // namespace helium::node
