// A test fixture in which testing/preload_program simulates PostgreSQL and the test process is the agent. Storage is a
// directory whose responses can be held back.

#pragma once

#include <fcntl.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "common/base/testing/source_dir.h"
#include "common/base/threads/mutex.h"
#include "compute/vfs/cache_server.h"
#include "compute/vfs/testing/directory_source.h"

namespace helium::vfs {

namespace fs = std::filesystem;
using testing::DirectorySource;

inline std::string errno_response(int error) { return std::to_string(-error); }

// Holds back storage's responses while it is closed.
class Gate {
 public:
  void close() {
    const MutexLock lock(mutex_);
    open_ = false;
  }
  void open() {
    const MutexLock lock(mutex_);
    open_ = true;
    changed_.notify_all();
  }
  void pass() {
    MutexLock lock(mutex_);
    ++waiting_;
    changed_.notify_all();
    changed_.wait(lock, [&]() REQUIRES(mutex_) { return open_; });
    --waiting_;
  }
  void wait_for_waiter() {
    MutexLock lock(mutex_);
    changed_.wait(lock, [&]() REQUIRES(mutex_) { return waiting_ > 0; });
  }

 private:
  Mutex mutex_;
  CondVar changed_;
  bool open_ GUARDED_BY(mutex_) = true;
  int waiting_ GUARDED_BY(mutex_) = 0;
};

// A child process that runs the test program with the library loaded.
class Program {
 public:
  explicit Program(const std::string& pgdata, const CacheServer& cache) {
    int to[2], from[2];
    EXPECT_EQ(pipe2(to, O_CLOEXEC), 0);
    EXPECT_EQ(pipe2(from, O_CLOEXEC), 0);
    const std::vector<std::string> environment = cache.child_environment();
    const std::vector<int> fds = cache.inherited_fds();
    const std::string library = build_path("bin/libhelium_vfs.so"), program = build_path("tests/vfs_preload_program");
    pid_ = fork();
    if (pid_ == 0) {
      dup2(to[0], 0);
      dup2(from[1], 1);
      for (const int fd : fds) fcntl(fd, F_SETFD, 0);
      for (const std::string& item : environment) putenv(const_cast<char*>(item.c_str()));
      setenv("LD_PRELOAD", library.c_str(), 1);
      if (chdir(pgdata.c_str()) == 0) execl(program.c_str(), "postgres", nullptr);
      _exit(127);
    }
    ::close(to[0]);
    ::close(from[1]);
    in_ = fdopen(to[1], "w");
    out_ = fdopen(from[0], "r");
  }
  ~Program() {
    fclose(in_);
    fclose(out_);
    if (!ended_) wait();
  }
  void send(const std::string& command) {
    fprintf(in_, "%s\n", command.c_str());
    fflush(in_);
  }
  bool has_responded(std::chrono::milliseconds within) {
    pollfd response{fileno(out_), POLLIN, 0};
    return poll(&response, 1, static_cast<int>(within.count())) > 0;
  }
  std::string receive() {
    char line[4096];
    if (fgets(line, sizeof line, out_) == nullptr) return "gone";
    std::string response = line;
    response.pop_back();
    return response;
  }
  std::string operator()(const std::string& command) {
    send(command);
    return receive();
  }
  int wait() {
    int status = 0;
    waitpid(pid_, &status, 0);
    ended_ = true;
    return status;
  }
  pid_t pid() const { return pid_; }

 private:
  pid_t pid_;
  FILE* in_;
  FILE* out_;
  bool ended_ = false;
};

class Preload : public ::testing::Test {
 protected:
  void SetUp() override {
    root_ = mkdtemp(name_.data());
    for (const char* dir : {"remote/base/5", "remote/global", "remote/pg_xact", "pgdata/base/5", "pgdata/global",
                            "pgdata/pg_wal", "pgdata/pg_tblspc", "pgdata/pg_xact", "cache"})
      fs::create_directories(root_ + "/" + dir);
    put_remote("base/5/100", 40, 'a');  // Blocks filled with a, b, c …
    put_remote("base/5/100_vm", 1, 'v');
    put_remote("base/5/200_init", 2, 'i');  // An unlogged relation.
    put_remote("base/5/200", 9, 'x');
    put_remote("base/5/300", 0, 0);
    put_remote("pg_xact/0000", 3, 'p');
    std::ofstream(root_ + "/pgdata/base/5/PG_VERSION") << "15\n";
    source_ = std::make_unique<DirectorySource>(root_ + "/remote");
    source_->before_page = [this](const BlockFile& file, uint32_t) -> std::optional<Error> {
      gate_.pass();
      if (failing_) return Error{ErrorCode::kIo, "planted"};
      const auto* relation = std::get_if<pg::RelTag>(&file);
      if (relation != nullptr && relation->relnode == dropped_)
        return Error{ErrorCode::kNotFound, "injected: storage has dropped the relation"};
      return std::nullopt;
    };
    CacheOptions options = options_;
    options.pgdata_dir = root_ + "/pgdata";
    options.cache_dir = root_ + "/cache";
    options.arena_bytes = arena_bytes_;
    options.wal_reserve_bytes = 1 << 20;
    options.pgdata_aliases = {"/somewhere/else"};
    auto cache = CacheServer::create(options);
    ASSERT_TRUE(cache) << cache.error().message;
    cache_ = std::move(*cache);
    for (const auto& [segment, npages] : source_->slru_segments())
      ASSERT_TRUE(cache_->add_slru_segment(segment, npages));
    ASSERT_TRUE(cache_->add_database_dir("base/5"));
    const Status started = cache_->start(source_.get());
    ASSERT_TRUE(started) << started.error().message;
  }
  void TearDown() override {
    gate_.open();
    if (cache_) cache_->stop();
    fs::remove_all(root_);
  }
  void put_remote(const std::string& name, int blocks, char first) {
    std::ofstream out(root_ + "/remote/" + name, std::ios::binary);
    for (int i = 0; i < blocks; ++i) out << std::string(kBlockSize, static_cast<char>(first + i % 20));
  }
  Program program() { return Program(root_ + "/pgdata", *cache_); }
  static constexpr pg::RelTag kRel{pg::kDefaultTablespace, 5, 100, pg::Fork::kMain};

  CacheOptions options_;
  uint64_t arena_bytes_ = uint64_t{256} << 20;
  std::string name_ = "/tmp/helium_vfs_test_XXXXXX";
  std::string root_;
  Gate gate_;
  std::atomic<bool> failing_ = false;
  std::atomic<uint32_t> dropped_ = 0;
  std::unique_ptr<DirectorySource> source_;
  std::unique_ptr<CacheServer> cache_;
};

// Opens a file, and returns the descriptor as text for use in later commands.
inline std::string open_in(Program& p, const std::string& path, const std::string& how = "rw") {
  const std::string response = p("open " + path + " " + how);
  EXPECT_GE(std::stoi(response), 0) << "open " << path;
  return response;
}

}  // namespace helium::vfs
