// Tests that logs stay within their size limits, and that the files, read oldest first, contain what was written.

#include "common/base/log_file.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>

namespace helium {
namespace {

namespace fs = std::filesystem;

class LogFileTest : public testing::Test {
 protected:
  LogFileTest() {
    char name[] = "/tmp/helium-logfile-XXXXXX";
    dir_ = ::mkdtemp(name);
    path_ = dir_ / "a.log";
  }
  ~LogFileTest() override { fs::remove_all(dir_); }

  static std::string content(const fs::path& path) {
    std::ifstream in(path, std::ios::binary);
    std::stringstream all;
    all << in.rdbuf();
    return all.str();
  }
  std::string whole_log() { return content(path_.string() + ".2") + content(path_.string() + ".1") + content(path_); }
  static std::string line(int number) { return "line " + std::to_string(number) + std::string(90, '.') + "\n"; }

  fs::path dir_, path_;
};

constexpr uint64_t kSmall = 20'000;

TEST_F(LogFileTest, TheOwnLogIsRotated) {
  const pid_t child = ::fork();
  if (child == 0) {
    const int fd = ::open(path_.c_str(), O_CREAT | O_WRONLY | O_APPEND, 0640);
    ::dup2(fd, STDOUT_FILENO);
    ::dup2(fd, STDERR_FILENO);
    ::close(fd);
    int rotations = 0;
    for (int i = 0; i < 500; ++i) {
      const std::string text = line(i);
      if (::write(i % 2 == 0 ? STDERR_FILENO : STDOUT_FILENO, text.data(), text.size()) < 0) ::_exit(100);
      if (rotate_own_log(path_, kSmall)) ++rotations;
    }
    ::_exit(rotations);
  }
  int status = 0;
  ASSERT_EQ(::waitpid(child, &status, 0), child);
  EXPECT_EQ(WEXITSTATUS(status), 2);
  std::string expected;
  for (int i = 0; i < 500; ++i) expected += line(i);
  EXPECT_EQ(whole_log(), expected);
  EXPECT_LT(fs::file_size(path_), kSmall);
  EXPECT_EQ(fs::status(path_).permissions(), static_cast<fs::perms>(0640));
}

TEST_F(LogFileTest, AFileThatSomebodyElseMovedAwayIsLeftAlone) {
  std::ofstream(path_) << std::string(kSmall, 'x');
  EXPECT_FALSE(rotate_own_log(path_, kSmall)) << "a file that is not this process's stderr must not be rotated";
  EXPECT_EQ(fs::file_size(path_), kSmall);
}

TEST_F(LogFileTest, ALogThatOthersAppendToIsEmptied) {
  const int fd = ::open(path_.c_str(), O_CREAT | O_WRONLY | O_APPEND, 0600);
  std::string expected;
  for (int i = 0; i < 500; ++i) {
    const std::string text = line(i);
    ASSERT_EQ(::write(fd, text.data(), text.size()), static_cast<ssize_t>(text.size()));
    expected += text;
    rotate_shared_log(path_, kSmall);
    ASSERT_LT(fs::file_size(path_), kSmall);
  }
  ::close(fd);
  EXPECT_EQ(whole_log(), expected);
  EXPECT_GT(fs::file_size(path_.string() + ".2"), 0u);
  EXPECT_FALSE(fs::exists(path_.string() + ".3"));
  EXPECT_FALSE(fs::exists(path_.string() + ".new"));
}

TEST_F(LogFileTest, TheOldestFileIsDeleted) {
  const int fd = ::open(path_.c_str(), O_CREAT | O_WRONLY | O_APPEND, 0600);
  for (int i = 0; i < 2000; ++i) {
    const std::string text = line(i);
    ASSERT_EQ(::write(fd, text.data(), text.size()), static_cast<ssize_t>(text.size()));
    rotate_shared_log(path_, kSmall);
  }
  ::close(fd);
  const std::string all = whole_log();
  EXPECT_LT(all.size(), 3 * kSmall + 200);
  EXPECT_TRUE(all.ends_with(line(1999)));
}

}  // namespace
}  // namespace helium
