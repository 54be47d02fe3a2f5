// Tests that a daemon detects the removal of its directory, and that a directory that still exists is not reported as
// gone, whichever path refers to it.

#include "common/base/daemon.h"

#include <gtest/gtest.h>
#include <stdlib.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>

namespace helium {
namespace {

namespace fs = std::filesystem;

class DirWatchTest : public testing::Test {
 protected:
  DirWatchTest() {
    std::string pattern = (fs::temp_directory_path() / "helium watch XXXXXX").string();
    root_ = mkdtemp(pattern.data());
    fs::create_directory(root_ / "data");
  }
  ~DirWatchTest() override { fs::remove_all(root_); }
  fs::path root_;
};

TEST_F(DirWatchTest, DetectsADeletedMovedOrReplacedDirectory) {
  const DirWatch watch(root_ / "data");
  EXPECT_FALSE(watch.was_removed());
  fs::rename(root_ / "data", root_ / "elsewhere");
  EXPECT_TRUE(watch.was_removed());
  fs::create_directory(root_ / "data");
  EXPECT_TRUE(watch.was_removed());
  fs::remove(root_ / "data");
  fs::rename(root_ / "elsewhere", root_ / "data");
  EXPECT_FALSE(watch.was_removed());
  fs::remove_all(root_ / "data");
  EXPECT_TRUE(watch.was_removed());
  fs::create_directory(root_ / "data");
  EXPECT_TRUE(watch.was_removed());
}

// A process that has dropped root may know its directory only as ".", because it cannot access the full path. Deletion
// is then detected by the directory's link count.
TEST_F(DirWatchTest, WatchesTheCurrentDirectory) {
  const fs::path before = fs::current_path();
  fs::current_path(root_ / "data");
  const DirWatch watch(".");
  EXPECT_FALSE(watch.was_removed());
  fs::remove_all(root_ / "data");
  EXPECT_TRUE(watch.was_removed());
  fs::current_path(before);
}

TEST_F(DirWatchTest, ADirectoryThatCouldNotBeOpenedIsNeverReported) {
  EXPECT_FALSE(DirWatch(root_ / "none").was_removed());
}

TEST_F(DirWatchTest, TheDaemonExitsWhenItsDirectoryIsRemoved) {
  const DirWatch watch(root_ / "data");
  fs::remove_all(root_ / "data");
  EXPECT_EXIT(wait_for_stop(watch), testing::ExitedWithCode(1), "");
}

}  // namespace
}  // namespace helium
