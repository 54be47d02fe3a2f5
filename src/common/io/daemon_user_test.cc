#include "common/io/daemon_user.h"

#include <gtest/gtest.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <chrono>
#include <fstream>
#include <thread>

namespace helium {
namespace {

namespace fs = std::filesystem;

uid_t owner_of(const fs::path& path) {
  struct stat status{};
  EXPECT_EQ(::stat(path.c_str(), &status), 0) << path;
  return status.st_uid;
}

TEST(DaemonUser, AStartingDaemonGetsTheFileThatRootIsCreating) {
  if (::geteuid() != 0) GTEST_SKIP() << "only root can change the user";
  char dir[] = "/tmp/helium_io_test_XXXXXX";
  ASSERT_NE(::mkdtemp(dir), nullptr);
  int ends[2];
  ASSERT_EQ(::pipe(ends), 0);
  Fd start_reader(ends[0]), start_writer(ends[1]);
  const pid_t daemon = ::fork();
  ASSERT_GE(daemon, 0);
  if (daemon == 0) {
    start_writer.reset();
    char ignored = 0;
    const bool may_start = ::read(start_reader.get(), &ignored, 1) == 0;
    ::_exit(may_start && become_storage_user({}, {.shared_dirs = {{dir}}, .readable = {}}) ? 0 : 1);
  }
  {
    const SharedDir shared(dir);
    start_writer.reset();
    // A daemon that does not wait changes the directory's owner meanwhile.
    for (int i = 0; i < 30 && owner_of(dir) == 0; ++i) std::this_thread::sleep_for(std::chrono::milliseconds(10));
    EXPECT_TRUE(std::ofstream(shared.path() / "record") << "text");
  }
  int status = -1;
  ASSERT_EQ(::waitpid(daemon, &status, 0), daemon);
  EXPECT_EQ(status, 0);
  EXPECT_TRUE(is_storage_user(owner_of(fs::path(dir) / "record")));
  fs::remove_all(dir);
}

}  // namespace
}  // namespace helium
