#include "common/object_store/directory_store.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sched.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>

#include <fstream>
#include <thread>

#include "common/io/durable_file.h"

namespace helium {
namespace {

namespace fs = std::filesystem;

class Directory : public ::testing::Test {
 protected:
  void SetUp() override {
    char name[] = "/tmp/helium_store_test_XXXXXX";
    ASSERT_NE(mkdtemp(name), nullptr);
    dir_ = name;
  }
  void TearDown() override {
    std::error_code ignored;
    fs::permissions(dir_, fs::perms::owner_all, ignored);
    fs::remove_all(dir_, ignored);
  }
  std::unique_ptr<DirectoryStore> open() {
    auto store = DirectoryStore::open(dir_);
    EXPECT_TRUE(store) << store.error().message;
    return std::move(*store);
  }
  size_t uploads() const {
    return static_cast<size_t>(std::distance(fs::directory_iterator(dir_ / ".uploads"), fs::directory_iterator()));
  }
  fs::path dir_;
};

TEST_F(Directory, ALocalFileIsLinkedIfPossibleAndReplacesNothing) {
  const auto store = open();
  const fs::path file = dir_ / ".local";
  ASSERT_TRUE(write_durable(file, as_bytes("one")));
  ASSERT_TRUE(store->put("a/put", as_bytes("two"), PutMode::kIfAbsent));
  EXPECT_FALSE(store->link_from_file("a/put", file));
  EXPECT_FALSE(store->link_from_file("a/linked", dir_ / "missing"));
  ASSERT_TRUE(store->link_from_file("a/linked", file));
  EXPECT_EQ(fs::hard_link_count(file), 2u);
  fs::remove(file);
  EXPECT_EQ(as_text(*store->get("a/linked")), "one");
  EXPECT_EQ(as_text(*store->get("a/put")), "two");
}

// A killed writer must leave only complete objects, and its temporary files must be cleaned up. The test sends SIGKILL
// at varying times to a process that writes objects of one repeated byte, and then checks the store.
TEST_F(Directory, AKilledWriterLeavesWholeObjectsOnly) {
  constexpr size_t kSize = 300'000;
  for (int round = 0; round < 15; ++round) {
    const pid_t writer = fork();
    if (writer == 0) {
      auto store = DirectoryStore::open(dir_);
      for (int i = 0;; ++i) {
        const Bytes content(kSize, static_cast<std::byte>('a' + i % 20));
        [[maybe_unused]] const Status put =
            (*store)->put("k/" + std::to_string(i % 7), content, i % 2 == 0 ? PutMode::kReplace : PutMode::kIfAbsent);
      }
    }
    usleep(static_cast<useconds_t>(2000 + 3100 * round));
    kill(writer, SIGKILL);
    waitpid(writer, nullptr, 0);
    const auto store = open();
    EXPECT_EQ(uploads(), 0u);
    const auto objects = store->list("");
    ASSERT_TRUE(objects);
    for (const ObjectInfo& object : *objects) {
      const auto content = store->get(object.key);
      ASSERT_TRUE(content);
      ASSERT_EQ(content->size(), kSize) << object.key;
      EXPECT_EQ(*content, Bytes(kSize, content->front())) << object.key;
    }
  }
}

TEST_F(Directory, OpeningLeavesTheUploadsOfOthersAlone) {
  const auto store = open();
  const std::string abandoned(32, 'a');
  {
    std::ofstream(dir_ / ".uploads" / abandoned) << "half";
  }
  {
    std::ofstream(dir_ / ".uploads" / "README") << "not ours";
  }
  const auto running = open_file(dir_ / ".uploads" / "running", O_CREAT | O_WRONLY);
  ASSERT_TRUE(running);
  ASSERT_EQ(flock(running->get(), LOCK_EX | LOCK_NB), 0);
  open();
  EXPECT_FALSE(fs::exists(dir_ / ".uploads" / abandoned));
  EXPECT_TRUE(fs::exists(dir_ / ".uploads" / "README"));
  EXPECT_TRUE(fs::exists(dir_ / ".uploads" / "running"));
  EXPECT_TRUE(store->list("")->empty()) << "unfinished uploads must not be listed as objects";
}

TEST_F(Directory, NoPutFailsBecauseAnotherOpensTheStore) {
  const auto no_sync = [](int) { return 0; };
  const auto store = *DirectoryStore::open(dir_, no_sync);
  const std::jthread opener([&](const std::stop_token& stop) {
    while (!stop.stop_requested()) ASSERT_TRUE(DirectoryStore::open(dir_, no_sync));
  });
  for (int i = 0; i < 3000; ++i) {
    const Status put = store->put("a", {}, PutMode::kReplace);
    ASSERT_TRUE(put) << put.error().message;
  }
}

TEST_F(Directory, SeveralOpeningsAreOneStore) {
  const auto one = open(), two = open();
  ASSERT_TRUE(one->put("a/b", as_bytes("x"), PutMode::kIfAbsent));
  EXPECT_EQ(two->put("a/b", as_bytes("y"), PutMode::kIfAbsent).error().code, ErrorCode::kExists);
  EXPECT_EQ(two->list("a/")->size(), 1u);
}

TEST_F(Directory, AStoreThatVanishedIsNotRecreated) {
  const auto store = open();
  ASSERT_TRUE(store->put("a", as_bytes("x"), PutMode::kReplace));
  const fs::path elsewhere = dir_.string() + ".away";
  fs::rename(dir_, elsewhere);
  EXPECT_EQ(store->put("a", as_bytes("y"), PutMode::kReplace).error().code, ErrorCode::kUnavailable);
  EXPECT_FALSE(fs::exists(dir_));
  fs::rename(elsewhere, dir_);
  ASSERT_TRUE(store->put("a", as_bytes("y"), PutMode::kReplace));
}

TEST_F(Directory, AFailedPutLeavesNothingAndNamesTheObject) {
  const auto store = open();
  ASSERT_TRUE(store->put("a", as_bytes("x"), PutMode::kReplace));
  const auto failed = store->put("a/b", as_bytes("y"), PutMode::kReplace);  // "a" is not a directory.
  ASSERT_FALSE(failed);
  EXPECT_EQ(uploads(), 0u);
  EXPECT_EQ(*store->get("a"), Bytes(1, std::byte{'x'}));
}

TEST_F(Directory, ADirectoryIsRemovedWithItsLastObject) {
  const auto store = open();
  for (const char* key : {"a/b/c/1", "a/b/c/2", "a/d/1"}) ASSERT_TRUE(store->put(key, {}, PutMode::kReplace));
  ASSERT_TRUE(store->remove_many(std::vector<std::string>{"a/b/c/1", "a/b/c/2"}));
  EXPECT_FALSE(fs::exists(dir_ / "a/b"));
  ASSERT_TRUE(store->remove("a/d/1"));
  EXPECT_FALSE(fs::exists(dir_ / "a"));
  EXPECT_TRUE(store->put("a/b/c/1", {}, PutMode::kIfAbsent));
}

TEST_F(Directory, NoPutFailsBecauseAnotherRemovesItsDirectory) {
  const auto store = *DirectoryStore::open(dir_, [](int) { return 0; });
  const auto churn = [&](const char* key) {
    for (int i = 0; i < 300; ++i) {
      const Status put = store->put(key, {}, PutMode::kIfAbsent);
      ASSERT_TRUE(put) << put.error().message;
      ASSERT_EQ(store->list(key).value().size(), 1u);
      ASSERT_TRUE(store->remove(key));
    }
  };
  const std::jthread one(churn, "a/b/1"), two(churn, "a/b/2"), three(churn, "a/c/1");
}

TEST_F(Directory, AListReadsNothingOutsideItsPrefix) {
  const auto store = open();
  ASSERT_TRUE(store->put("a/b/1", {}, PutMode::kReplace));
  fs::create_symlink("loop", dir_ / "a/loop");  // stat() on this link fails.
  EXPECT_FALSE(store->list("a/"));
  for (const char* prefix : {"a/b", "a/b/"}) EXPECT_EQ(store->list(prefix).value().size(), 1u);
}

// The number of syncs that succeed before failing_sync() starts to fail.
int store_syncs_left = 0;
int failing_sync(int fd) {
  if (store_syncs_left-- > 0) return ::fsync(fd);
  errno = EIO;
  return -1;
}

// A disk failure must fail the call but not the process, and an object that is not durable must never be reported as
// durable. The test makes each sync of a put fail in turn, and then lets the disk recover.
TEST_F(Directory, AFailedSyncFailsThatPutAndNothingElse) {
  store_syncs_left = 1000;
  auto store = *DirectoryStore::open(dir_, failing_sync);
  for (const PutMode mode : {PutMode::kIfAbsent, PutMode::kReplace}) {
    const std::string key = mode == PutMode::kIfAbsent ? "a/b/absent" : "a/b/replace";
    int good = 0;
    for (bool done = false; !done; ++good) {
      ASSERT_LT(good, 20);
      store_syncs_left = good;
      const Status put = store->put(key, as_bytes("x"), mode);
      done = put.has_value();
      if (done) break;
      EXPECT_EQ(put.error().code, ErrorCode::kIo) << put.error().message;
      EXPECT_EQ(uploads(), 0u);
      // The failed put may have left the object's file in place. While syncs keep failing, the file is not durable, so
      // neither size() nor a put with kIfAbsent may report that the object exists.
      store_syncs_left = 0;
      EXPECT_FALSE(store->size(key));
      const Status again = store->put(key, as_bytes("x"), PutMode::kIfAbsent);
      ASSERT_FALSE(again);
      EXPECT_EQ(again.error().code, ErrorCode::kIo) << again.error().message;
      store_syncs_left = 1000;
      if (const auto size = store->size(key)) {
        EXPECT_EQ(store->put(key, as_bytes("x"), PutMode::kIfAbsent).error().code, ErrorCode::kExists);
        if (mode == PutMode::kIfAbsent) done = true;
      }
    }
    store_syncs_left = 1000;
    EXPECT_EQ(store->size(key), 1u);
    EXPECT_GT(good, 0);
  }
}

TEST_F(Directory, TheEntryOfARecreatedDirectoryIsSyncedAgain) {
  store_syncs_left = 1000;
  const auto store = *DirectoryStore::open(dir_, failing_sync);
  const auto syncs_for_size = [&] {
    const int before = store_syncs_left;
    EXPECT_TRUE(store->size("a/1"));
    return before - store_syncs_left;
  };
  for (int run_number = 0; run_number < 2; ++run_number) {
    fs::remove_all(dir_ / "a");
    fs::create_directory(dir_ / "a");  // Simulates a writer that crashed before syncing.
    {
      std::ofstream(dir_ / "a/1") << "x";
    }
    usleep(60'000);
    EXPECT_GE(syncs_for_size(), 2);
  }
}

TEST_F(Directory, AStoreThatBecameAFileFailsEachCall) {
  const auto store = open();
  ASSERT_TRUE(store->put("a/b", as_bytes("x"), PutMode::kReplace));
  fs::remove_all(dir_);
  {
    std::ofstream(dir_) << "not a directory";
  }
  EXPECT_EQ(store->put("a/b", as_bytes("y"), PutMode::kReplace).error().code, ErrorCode::kUnavailable);
  EXPECT_EQ(store->put("a/b", as_bytes("y"), PutMode::kIfAbsent).error().code, ErrorCode::kUnavailable);
  EXPECT_FALSE(store->get("a/b"));
  EXPECT_FALSE(store->size("a/b"));
  EXPECT_FALSE(store->list(""));
  EXPECT_FALSE(store->remove("a/b"));
  EXPECT_FALSE(DirectoryStore::open(dir_));
  const auto unmounted = DirectoryStore::open_unavailable(dir_);
  EXPECT_EQ(unmounted->put("a/b", as_bytes("y"), PutMode::kIfAbsent).error().code, ErrorCode::kUnavailable);
  fs::remove(dir_);
  EXPECT_EQ(unmounted->get("a/b").error().code, ErrorCode::kUnavailable)
      << "a missing store must be reported as unavailable, not as a missing object";
  EXPECT_EQ(unmounted->size("a/b").error().code, ErrorCode::kUnavailable);
  EXPECT_EQ(unmounted->list("").error().code, ErrorCode::kUnavailable);
  open();
  EXPECT_TRUE(unmounted->put("a/b", as_bytes("y"), PutMode::kIfAbsent))
      << "the store must work again once its directory exists";
}

// Runs `check` in a child process. `check` returns a description of its first failure, or an empty string.
template <typename Check>
void in_a_child(Check check) {
  int response[2];
  ASSERT_EQ(pipe(response), 0);
  const pid_t child = fork();
  if (child == 0) {
    const std::string failure = check();
    [[maybe_unused]] const ssize_t reported = write(response[1], failure.data(), failure.size());
    _exit(0);
  }
  ::close(response[1]);
  std::string failure(1000, '\0');
  const ssize_t read_status = read(response[0], failure.data(), failure.size());
  failure.resize(static_cast<size_t>(std::max<ssize_t>(read_status, 0)));
  ::close(response[0]);
  int status = 0;
  waitpid(child, &status, 0);
  EXPECT_EQ(status, 0) << "the child process must exit normally";
  if (failure.starts_with("skip")) GTEST_SKIP() << failure;
  EXPECT_EQ(failure, "");
}

TEST_F(Directory, AStoreWithoutPermissionFailsEachCall) {
  if (geteuid() != 0) GTEST_SKIP() << "only root can switch to another user";
  const auto store = open();
  ASSERT_TRUE(store->put("a/b", as_bytes("x"), PutMode::kReplace));
  fs::permissions(dir_, fs::perms::owner_all);
  in_a_child([&]() -> std::string {
    if (setgid(65534) != 0 || setuid(65534) != 0) return "skip: cannot become nobody";
    for (const PutMode mode : {PutMode::kReplace, PutMode::kIfAbsent}) {
      if (store->put("a/b", as_bytes("y"), mode)) return "put";
    }
    if (store->get("a/b") || store->size("a/b") || store->list("") || store->remove("a/b")) return "read";
    return DirectoryStore::open(dir_) ? "open" : "";
  });
  EXPECT_EQ(*store->get("a/b"), Bytes(1, std::byte{'x'}));
}

TEST_F(Directory, AFullDiskFailsThePutAndLeavesNothing) {
  in_a_child([&]() -> std::string {
    if (unshare(CLONE_NEWNS) != 0 || mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0 ||
        mount("none", dir_.c_str(), "tmpfs", 0, "size=256k") != 0) {
      return "skip: cannot mount";
    }
    auto store = DirectoryStore::open(dir_);
    if (!store) return store.error().message;
    for (const PutMode mode : {PutMode::kReplace, PutMode::kIfAbsent}) {
      const Status put = (*store)->put("a", Bytes(1'000'000), mode);
      if (put || put.error().code != ErrorCode::kNoSpace) return "a put into a full disk";
      if (Status fits = (*store)->put("b", Bytes(100'000), PutMode::kReplace); !fits) return fits.error().message;
    }
    return uploads() == 0 ? "" : "something is left";
  });
}

}  // namespace
}  // namespace helium
