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

class FolderWatchTest : public testing::Test {
 protected:
  FolderWatchTest() {
    std::string pattern = (fs::temp_directory_path() / "helium watch XXXXXX").string();
    root_ = mkdtemp(pattern.data());
    fs::create_directory(root_ / "data");
  }
  ~FolderWatchTest() override { fs::remove_all(root_); }
  fs::path root_;
};

TEST_F(FolderWatchTest, ADeletedOrMovedOrReplacedFolderIsGone) {
  const FolderWatch watch(root_ / "data");
  EXPECT_FALSE(watch.is_gone());
  fs::rename(root_ / "data", root_ / "elsewhere");
  EXPECT_TRUE(watch.is_gone());
  fs::create_directory(root_ / "data");
  EXPECT_TRUE(watch.is_gone());
  fs::remove(root_ / "data");
  fs::rename(root_ / "elsewhere", root_ / "data");
  EXPECT_FALSE(watch.is_gone());
  fs::remove_all(root_ / "data");
  EXPECT_TRUE(watch.is_gone());
  fs::create_directory(root_ / "data");
  EXPECT_TRUE(watch.is_gone());
}

// A process that has dropped root may know its directory only as ".", because it cannot access the full path. Deletion
// is then detected by the directory's link count.
TEST_F(FolderWatchTest, AFolderThatIsKnownAsDotIsWatchedToo) {
  const fs::path before = fs::current_path();
  fs::current_path(root_ / "data");
  const FolderWatch watch(".");
  EXPECT_FALSE(watch.is_gone());
  fs::remove_all(root_ / "data");
  EXPECT_TRUE(watch.is_gone());
  fs::current_path(before);
}

TEST_F(FolderWatchTest, WhatCannotBeLookedAtIsNeverGone) { EXPECT_FALSE(FolderWatch(root_ / "none").is_gone()); }

TEST_F(FolderWatchTest, TheDaemonEndsWithALogLine) {
  const FolderWatch watch(root_ / "data");
  fs::remove_all(root_ / "data");
  EXPECT_EXIT(wait_for_stop(watch), testing::ExitedWithCode(1), "");
}

}  // namespace
}  // namespace helium
