// Goal: on a full disk, any number of processes can read the database at once, and write it again when there is space.
// Method: a limit on the size of files keeps SQLite from creating its WAL index.

#include "control/store/sqlite/sqlite.h"

#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>

namespace helium::state {
namespace {

class FullDiskDatabase : public testing::Test {
 protected:
  FullDiskDatabase() {
    Sqlite db;
    EXPECT_TRUE(db.open(file_, /*may_create=*/true) && db.run("CREATE TABLE t (n)") &&
                db.run("INSERT INTO t VALUES (7)"));
  }
  ~FullDiskDatabase() override { std::filesystem::remove_all(file_.parent_path()); }

  static std::filesystem::path new_directory() {
    std::string pattern = std::filesystem::temp_directory_path() / "sqlite_test_XXXXXX";
    return ::mkdtemp(pattern.data());
  }
  static void limit_files_to(rlim_t bytes) {
    const rlimit limit{bytes, RLIM_INFINITY};
    ::signal(SIGXFSZ, SIG_IGN);
    ::setrlimit(RLIMIT_FSIZE, &limit);
  }
  static int64_t read_sum(Sqlite& db) {
    int64_t sum = -1;
    (void)db.run("SELECT sum(n) FROM t", {}, [&](SqlRow row) { sum = row.number(); });
    return sum;
  }
  // Runs `work` in a child process, because the limit would also apply to the test's output.
  static pid_t start_on_full_disk(const std::function<bool()>& work) {
    const pid_t pid = ::fork();
    if (pid != 0) return pid;
    limit_files_to(4096);
    ::_exit(work() ? 0 : 1);
  }
  static bool succeeds(pid_t pid) {
    int status = -1;
    return ::waitpid(pid, &status, 0) == pid && status == 0;
  }

  const std::filesystem::path file_ = new_directory() / "control.db";
};

TEST_F(FullDiskDatabase, SeveralProcessesReadItAtOnce) {
  const auto read_often = [&] {
    for (int round = 0; round < 300; ++round) {
      Sqlite db;
      if (!db.open(file_, /*may_create=*/false) || read_sum(db) != 7) return false;
    }
    return true;
  };
  const pid_t readers[] = {start_on_full_disk(read_often), start_on_full_disk(read_often),
                           start_on_full_disk(read_often)};
  for (const pid_t each : readers) EXPECT_TRUE(succeeds(each));
}

TEST_F(FullDiskDatabase, TheSameProcessWritesWhenThereIsSpaceAgain) {
  EXPECT_TRUE(succeeds(start_on_full_disk([&] {
    Sqlite earlier, later;
    if (!earlier.open(file_, /*may_create=*/false) || earlier.can_write()) return false;
    const Status refused = earlier.run("INSERT INTO t VALUES (100)");
    if (refused || refused.error().code != ErrorCode::kNoSpace) return false;
    limit_files_to(RLIM_INFINITY);
    return later.open(file_, /*may_create=*/false) && later.run("INSERT INTO t VALUES (1)") && read_sum(later) == 8;
  })));
}

TEST_F(FullDiskDatabase, ItsImageStillUsesAWriteAheadLog) {
  EXPECT_TRUE(succeeds(start_on_full_disk([&] {
    constexpr size_t kWriteVersionOffset = 18;  // https://sqlite.org/fileformat.html
    Sqlite db;
    const Result<Bytes> image = db.open(file_, /*may_create=*/false) ? db.image() : Bytes();
    return image && image->size() > kWriteVersionOffset && (*image)[kWriteVersionOffset] == std::byte{2};
  })));
}

}  // namespace
}  // namespace helium::state
