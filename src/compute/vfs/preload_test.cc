// Goal: A process that runs with libhelium_vfs.so sees exactly the files and blocks that storage has, plus the local
// changes, regardless of concurrent activity. Its WAL syncs wait for the agent.
// Method: testing/preload_program simulates PostgreSQL. The test process is the agent. Storage is a directory whose
// responses can be held back.

#include <errno.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <thread>

#include "common/io/fd.h"
#include "common/pg/files/auxiliary_file.h"
#include "compute/vfs/shared/arena.h"
#include "compute/vfs/cache_server.h"
#include "compute/vfs/testing/preload_fixture.h"

namespace helium::vfs {
namespace {

TEST_F(Preload, BlocksComeFromStorageWhenTheyAreReadFirst) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  EXPECT_TRUE(cache_->is_interception_verified());
  EXPECT_EQ(source_->pages, 0);
  EXPECT_EQ(p("size " + fd), std::to_string(40 * 8192));
  EXPECT_EQ(p("read " + fd + " 7"), "8192 104");
  EXPECT_EQ(source_->pages, 1);
  EXPECT_EQ(p("read " + fd + " 7"), "8192 104");
  EXPECT_EQ(source_->pages, 1);
  EXPECT_EQ(p("read " + fd + " 5 4"), "32768 102 103 104 105");
  EXPECT_EQ(p("read " + fd + " 38 5"), "16384 115 116");  // A short read at the end of the file.
  EXPECT_EQ(p("read " + fd + " 40"), "0");
  EXPECT_EQ(p("next " + fd + " 100"), "0");  // The "size" command left the file offset at the end of the file.
}

TEST_F(Preload, EveryForkIsKnownAfterOneRequest) {
  Program p = program();
  EXPECT_EQ(p("stat base/5/100"), std::to_string(40 * 8192));
  EXPECT_EQ(p("stat base/5/100_vm"), "8192");
  EXPECT_EQ(p("access base/5/100_fsm"), errno_response(ENOENT));
  EXPECT_EQ(p("open base/5/100_init r"), errno_response(ENOENT));
  EXPECT_EQ(p("open base/5/100.1 r"), errno_response(ENOENT));
  EXPECT_EQ(source_->rel_infos, 1);
  EXPECT_EQ(p("access base/5/999"), errno_response(ENOENT));
  EXPECT_EQ(p("access base/5/999"), errno_response(ENOENT));
  EXPECT_EQ(p("unlink base/5/999"), errno_response(ENOENT));
  EXPECT_EQ(source_->rel_infos, 2);
}

TEST_F(Preload, EverySpellingOfTheDataDirectoryLeadsToTheSameFile) {
  Program p = program();
  const std::string here = open_in(p, ".", "r");
  for (const std::string& path :
       {root_ + "/pgdata/base/5/100", std::string("./base/5/100"), std::string("base//5//100"),
        std::string("/somewhere/else/base/5/100"), "/proc/self/fd/" + here + "/base/5/100",
        fmt::format("/proc/{}/fd/{}/base/5/100", p.pid(), here)})
    EXPECT_EQ(p("stat " + path), std::to_string(40 * 8192)) << path;
  const std::string elsewhere = open_in(p, "base", "r");
  EXPECT_EQ(p("stat /proc/self/fd/" + elsewhere + "/5/100"), errno_response(ENOENT));
  // The library does not resolve "..", so this path fails instead of reaching the relation file.
  EXPECT_EQ(p("stat base/5/../5/100"), errno_response(ENOENT));
}

TEST_F(Preload, AWriteIsNeverOverwrittenByALateFill) {
  Program reader = program();
  Program writer = program();
  const std::string r = open_in(reader, "base/5/100");
  const std::string w = open_in(writer, "base/5/100");
  gate_.close();
  reader.send("read " + r + " 3");
  gate_.wait_for_waiter();
  EXPECT_EQ(writer("write " + w + " 3 77"), "8192");
  gate_.open();
  EXPECT_EQ(reader.receive(), "8192 77");
  EXPECT_EQ(writer("read " + w + " 3"), "8192 77");
  EXPECT_EQ(cache_->metrics().fills_discarded, 1u);
}

TEST_F(Preload, ALateFillNeverMakesATruncatedFileLonger) {
  Program reader = program();
  Program writer = program();
  const std::string r = open_in(reader, "base/5/100");
  const std::string w = open_in(writer, "base/5/100");
  gate_.close();
  reader.send("read " + r + " 30");
  gate_.wait_for_waiter();
  EXPECT_EQ(writer("truncate " + w + " 10"), "0");
  gate_.open();
  EXPECT_EQ(reader.receive(), "0");
  EXPECT_EQ(writer("size " + w), std::to_string(10 * 8192));
  // When the file grows again, the truncated blocks are zeros, and never storage's pages.
  EXPECT_EQ(writer("write " + w + " 34 77"), "8192");
  EXPECT_EQ(reader("read " + r + " 29 6"), "49152 0 0 0 0 0 77");
  EXPECT_EQ(reader("read " + r + " 9"), "8192 106");
}

TEST_F(Preload, ADroppedRelationNeverComesBackFromStorage) {
  Program a = program();
  Program b = program();
  const std::string old = open_in(b, "base/5/100");
  EXPECT_EQ(b("read " + old + " 0"), "8192 97");
  EXPECT_EQ(a("unlink base/5/100"), "0");
  EXPECT_EQ(b("access base/5/100"), errno_response(ENOENT));
  EXPECT_EQ(b("read " + old + " 1"), errno_response(EIO));  // A descriptor of the removed file.
  EXPECT_EQ(a("open base/5/100 excl") == errno_response(EEXIST), false);
  const std::string fresh = open_in(b, "base/5/100");
  EXPECT_EQ(b("size " + fresh), "0");
  EXPECT_EQ(b("write " + fresh + " 2 66"), "8192");
  EXPECT_EQ(b("read " + fresh + " 0 3"), "24576 0 0 66");
  EXPECT_EQ(b("write " + old + " 0 55"), "8192");  // A write to the removed file succeeds but is discarded.
  EXPECT_EQ(a("stat base/5/100_vm"), "8192");
  EXPECT_EQ(source_->pages, 1);
}

TEST_F(Preload, APartOfABlockIsWrittenIntoTheWholeOne) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  EXPECT_EQ(p("part " + fd + " 16484 90 50"), "50");  // Block 2, from byte 100.
  EXPECT_EQ(p("read " + fd + " 2"), "8192 99");
  const auto page = cache_->inspector().read_block(kRel, 2);
  ASSERT_TRUE(page);
  EXPECT_EQ(static_cast<char>((*page)[100]), 'Z');
  EXPECT_EQ(static_cast<char>((*page)[150]), 'c');
}

TEST_F(Preload, AnUnloggedRelationStartsFromItsInitFork) {
  Program p = program();
  EXPECT_EQ(p("stat base/5/200"), std::to_string(2 * 8192));
  const std::string fd = open_in(p, "base/5/200");
  EXPECT_EQ(p("read " + fd + " 0 2"), "16384 105 106");
  EXPECT_EQ(p("stat base/5/200_init"), std::to_string(2 * 8192));
}

TEST_F(Preload, SlruSegmentsAreKnownAndListed) {
  Program p = program();
  EXPECT_EQ(p("ls pg_xact"), "0000");
  const std::string fd = open_in(p, "pg_xact/0000");
  EXPECT_EQ(p("read " + fd + " 1"), "8192 113");
  EXPECT_EQ(p("open pg_xact/0001 rw"), errno_response(ENOENT));
  const std::string next = open_in(p, "pg_xact/0001", "create");
  EXPECT_EQ(p("write " + next + " 0 1"), "8192");
  EXPECT_EQ(p("ls pg_xact"), "0000 0001");
  EXPECT_EQ(p("unlink pg_xact/0000"), "0");
  EXPECT_EQ(p("ls pg_xact"), "0001");
}

TEST_F(Preload, DirectoriesListWhatStorageHas) {
  Program p = program();
  EXPECT_EQ(p("ls base/5"), "100 100_vm 200 200_init 300 PG_VERSION");
  EXPECT_EQ(p("ls " + root_ + "/pgdata/base/5"), "100 100_vm 200 200_init 300 PG_VERSION");
  EXPECT_EQ(p("access base/5/12345"), errno_response(ENOENT));
  EXPECT_EQ(source_->rel_infos, 0);  // Listing the database made requests for single relations unnecessary.
}

TEST_F(Preload, DatabaseIsListedAfterSeveralLookups) {
  for (int rel = 1000; rel < 1030; ++rel) put_remote("base/5/" + std::to_string(rel), 1, 'z');
  Program p = program();
  for (int rel = 1000; rel < 1010; ++rel) EXPECT_EQ(p("stat base/5/" + std::to_string(rel)), "8192");
  for (int i = 0; i < 6000 && cache_->metrics().list_rels == 0; ++i) usleep(5000);
  const int before = source_->rel_infos;
  for (int rel = 1010; rel < 1030; ++rel) EXPECT_EQ(p("stat base/5/" + std::to_string(rel)), "8192");
  EXPECT_EQ(p("access base/5/5000"), errno_response(ENOENT));
  EXPECT_EQ(p("read " + open_in(p, "base/5/1029") + " 0"), "8192 122");
  EXPECT_EQ(source_->rel_infos, before);
  EXPECT_EQ(p("ls base/5").substr(0, 8), "100 1000");
}

TEST_F(Preload, ANewDatabaseIsLocalAndADroppedOneIsGone) {
  Program p = program();
  EXPECT_EQ(p("mkdir base/77"), "0");
  const std::string fd = open_in(p, "base/77/100", "excl");
  EXPECT_EQ(p("write " + fd + " 0 65"), "8192");
  EXPECT_EQ(p("ls base/77"), "100");
  EXPECT_EQ(source_->rel_infos, 0);
  EXPECT_EQ(p("ls base/5").empty(), false);
  for (const std::string name : {"100", "100_vm", "200", "200_init", "300", "PG_VERSION"})
    EXPECT_EQ(p("unlink base/5/" + name), "0");
  EXPECT_EQ(p("rmdir base/5"), "0");
  EXPECT_EQ(p("mkdir base/5"), "0");
  EXPECT_EQ(p("ls base/5"), "");
  EXPECT_EQ(p("access base/5/100"), errno_response(ENOENT));
}

TEST_F(Preload, FailedFetchOfARemovedFileDoesNotAffectItsSuccessor) {
  put_remote("base/5/400", 4, 'n');
  dropped_ = 100;
  Program old = program(), next = program();
  const std::string gone = open_in(old, "base/5/100");
  gate_.close();
  old.send("read " + gone + " 3");
  gate_.wait_for_waiter();
  EXPECT_EQ(next("unlink base/5/100"), "0");
  // Free two arena entries for reuse. Relation 400 gets the entry of 100_vm, and its main fork gets the entry of file
  // 100, for which a read is still waiting.
  EXPECT_EQ(next("unlink base/5/100_vm"), "0");
  const std::string fd = open_in(next, "base/5/400");
  const uint64_t requests = cache_->metrics().requests;
  next.send("read " + fd + " 3");
  while (cache_->metrics().requests == requests) usleep(1000);
  usleep(20'000);
  gate_.open();
  EXPECT_EQ(next.receive(), "8192 113");
  EXPECT_EQ(old.receive(), errno_response(EIO)) << "the read of the removed file must fail";
}

TEST_F(Preload, ABlockThatStorageCannotGiveIsAnErrorAndNotZeros) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  failing_ = true;
  EXPECT_EQ(p("read " + fd + " 4"), errno_response(EIO));
  failing_ = false;
  EXPECT_EQ(p("read " + fd + " 4"), "8192 101");
}

// Where possible, PostgreSQL itself raises the error that ends the query. Later reads work normally.
TEST_F(Preload, CanceledReadRaisesPostgresError) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  gate_.close();
  EXPECT_EQ(p("cancel 1 0 0"), "0");
  EXPECT_EQ(p("read " + fd + " 3"), "interrupted");
  EXPECT_EQ(p("read " + fd + " 3 2"), "interrupted");
  EXPECT_EQ(p("cancel 1 0 1"), "0");
  EXPECT_EQ(p("read " + fd + " 3"), errno_response(ECANCELED))
      << "while a lock is held, a canceled read must return ECANCELED and not raise an error";
  EXPECT_EQ(p("cancel 1 0 0"), "0");
  EXPECT_EQ(p("next " + fd + " 8192"), errno_response(ECANCELED))
      << "read() must return ECANCELED and not raise an error, because another library may be its caller";
  EXPECT_EQ(p("cancel 1 1 0"), "0");
  p.send("read " + fd + " 3");
  usleep(500'000);
  gate_.open();
  EXPECT_EQ(p.receive(), "8192 100") << "a read in a critical section must ignore the cancel and wait for the page";
  EXPECT_EQ(p("cancel 0 0 0"), "0");
  EXPECT_EQ(p("read " + fd + " 4"), "8192 101");
}

TEST_F(Preload, AWriteThatWaitsForStorageCanBeCanceled) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  gate_.close();
  EXPECT_EQ(p("cancel 1 0 0"), "0");
  EXPECT_EQ(p("part " + fd + " 100 90 50"), errno_response(ECANCELED));
  gate_.open();
  EXPECT_EQ(p("cancel 0 0 0"), "0");
  EXPECT_EQ(p("part " + fd + " 100 90 50"), "50");
}

TEST_F(Preload, UnsupportedCallsAreRefused) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  EXPECT_EQ(p("map " + fd), errno_response(ENODEV));
}

// Each libc function that reads a block which is not cached yet must return the block's real contents or fail. It must
// never return zeros, even in a child program that inherits the descriptor.
TEST_F(Preload, NoAccessMethodReadsZerosForAnAbsentBlock) {
  const std::string served = "8192 97";
  const std::vector<std::pair<std::string, std::string>> expected = {
      {"pread", served},
      {"read", served},
      {"readv", served},
      {"preadv", served},
      {"preadv2", served},
      {"preadv2-position", served},
      {"preadv2-nowait", errno_response(EOPNOTSUPP)},
      {"dup", served},
      {"dup2", served},
      {"dup3", served},
      {"fcntl", served},
      {"proc-self", served},
      {"proc-pid", served},
      {"dev-fd", served},
      {"openat-proc", served},
      {"cache-dir", served},
      {"dir-fd", errno_response(ENOENT)},
      {"removed", errno_response(ESTALE)},
      {"fopen", served},
      {"fopen-proc", served},
      {"fopen-proc-update", errno_response(EOPNOTSUPP)},
      {"fopen-proc-write", errno_response(EOPNOTSUPP) + ", " + served},
      {"fopen-cache-append", errno_response(EOPNOTSUPP) + ", " + served},
      {"truncate-proc", "0, 0"},
      {"fdopen", served},
      {"fdopen-write", errno_response(EOPNOTSUPP)},
      {"freopen", errno_response(EOPNOTSUPP)},
      {"freopen-proc", errno_response(EOPNOTSUPP)},
      {"freopen-proc-write", errno_response(EOPNOTSUPP) + ", " + served},
      {"mmap", errno_response(ENODEV)},
      {"splice", errno_response(EINVAL)},
      {"sendfile", served},
      {"copy_file_range", served},
      {"clone", errno_response(EOPNOTSUPP)},
      {"aio", errno_response(EINVAL)},
      {"lio", errno_response(EINVAL)},
      {"seek-data", "0 16384"},
      {"syscall-read", errno_response(ENOSYS)},
      {"syscall-pread", errno_response(ENOSYS)},
      {"syscall-open", errno_response(ENOSYS)},
      {"vfork-close", served},
      {"vfork-exec", "0 status 1"},
      {"spawn", errno_response(EBADF)},
      {"inherited", "closed"},
      {"message", errno_response(EPERM)},
      {"close_range", "1 65"},
      {"closefrom", "1 65"}};
  for (size_t i = 0; i < expected.size(); ++i) put_remote(fmt::format("base/5/{}", 2000 + i), 2, 'a');
  Program p = program();
  for (size_t i = 0; i < expected.size(); ++i) {
    const std::string path = fmt::format("base/5/{}", 2000 + i);
    const std::string fd = open_in(p, path);
    EXPECT_EQ(p(fmt::format("way {} {} {}", expected[i].first, fd, path)), expected[i].second) << expected[i].first;
    p("close " + fd);
  }
}

TEST_F(Preload, FileOpenedByAnUnusualPathIsWrittenThroughTheCache) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  EXPECT_EQ(p("write2 " + fd + " 3 70 0"), "8192");
  EXPECT_EQ(p("write2 " + fd + " 3 71 16"), errno_response(EOPNOTSUPP));  // RWF_APPEND
  EXPECT_EQ(p("read " + fd + " 3"), "8192 70");
  const auto page = cache_->inspector().read_block(kRel, 3);
  ASSERT_TRUE(page);
  EXPECT_EQ(static_cast<char>((*page)[0]), 'F');
  // After a relation file is truncated through its /proc/self/fd path, the removed blocks read as zeros and are not
  // fetched from storage.
  const std::string again = open_in(p, "/proc/self/fd/" + fd, "trunc");
  EXPECT_EQ(p("write " + again + " 7 71"), "8192");
  EXPECT_EQ(p("read " + fd + " 6 2"), "16384 0 71");
  // A write to a WAL segment is reported to the agent even if the segment was opened through /proc/self/fd.
  const std::string wal = open_in(p, "pg_wal/000000010000000000000001", "create");
  EXPECT_EQ(p("write " + open_in(p, "/proc/self/fd/" + wal) + " 0 1"), "8192");
  EXPECT_EQ(cache_->wal().write_state().seq, 1u);
  // Other files are truncated as usual.
  const std::string plain = open_in(p, "plain", "create");
  EXPECT_EQ(p("write " + plain + " 0 1"), "8192");
  EXPECT_EQ(p("size " + open_in(p, root_ + "/pgdata/plain", "trunc")), "0");
}

// Syncs of files outside the data directory must reach the kernel. The test syncs /dev/null, which the kernel rejects,
// so an error proves that the library passed the call on.
TEST_F(Preload, ASyncOfAFileElsewhereIsPassedOn) {
  Program p = program();
  EXPECT_EQ(p("syncall " + open_in(p, "/dev/null")), "-22 -22 -29 0");
  EXPECT_EQ(p("syncall 900"), "-9 -9 -9 -9");
  {
    std::ofstream(root_ + "/elsewhere") << "x";
  }
  EXPECT_EQ(p("syncall " + open_in(p, root_ + "/elsewhere")), "0 0 0 0");
  EXPECT_EQ(mkfifo((root_ + "/pgdata/fifo").c_str(), 0600), 0);
  EXPECT_EQ(p("syncall " + open_in(p, "fifo")), "0 0 0 0")
      << "syncs in the data directory must be skipped, so they succeed even on a FIFO";
  EXPECT_EQ(p("syncall " + open_in(p, "base/5/100")), "0 0 0 0");
}

TEST_F(Preload, TablespaceIsStoredInTheCacheAndNotAtItsLocation) {
  Program p = program();
  const std::string location = root_ + "/fast", version = location + "/PG_15_202209061";
  // The calls that CREATE TABLESPACE makes.
  EXPECT_EQ(p("chmod " + location), errno_response(ENOENT));
  fs::create_directory(location);
  fs::permissions(location, fs::perms::owner_read | fs::perms::owner_exec);
  EXPECT_EQ(p("chmod " + location), "0");
  EXPECT_EQ(fs::status(location).permissions(), fs::perms::owner_read | fs::perms::owner_exec);
  EXPECT_EQ(p("stat " + version), errno_response(ENOENT));
  EXPECT_EQ(p("mkdir " + version), "0");
  EXPECT_EQ(p("symlink " + location + " pg_tblspc/16400"), "0");
  EXPECT_EQ(p("readlink pg_tblspc/16400"), location);
  EXPECT_EQ(p("ls pg_tblspc/16400"), "PG_15_202209061");
  // A second tablespace cannot have the same location.
  EXPECT_NE(p("stat " + version), errno_response(ENOENT));
  EXPECT_EQ(p("symlink " + location + " pg_tblspc/16401"), errno_response(EEXIST));

  const std::string dir = "pg_tblspc/16400/PG_15_202209061/5";
  EXPECT_EQ(p("mkdir " + dir), "0");
  const std::string fd = open_in(p, dir + "/700", "create");
  EXPECT_EQ(p("write " + fd + " 0 122"), "8192");
  EXPECT_EQ(p("stat " + dir + "/700"), "8192");
  // The file can be read and listed through the location, as a base backup does.
  EXPECT_EQ(p("read " + open_in(p, version + "/5/700", "r") + " 0"), "8192 122");
  EXPECT_EQ(p("ls " + version + "/5"), "700");
  EXPECT_EQ(p("stat " + version + "/5/701"), errno_response(ENOENT));
  EXPECT_TRUE(fs::is_empty(location));

  // Another database's directory does not exist, so no file can be created in it.
  EXPECT_EQ(p("open pg_tblspc/16400/PG_15_202209061/6/700 create"), errno_response(ENOENT));
  // The calls that DROP TABLESPACE makes.
  EXPECT_EQ(p("unlink " + dir + "/700"), "0");
  EXPECT_EQ(p("ls " + dir), "");
  EXPECT_EQ(p("rmdir " + dir), "0");
  EXPECT_EQ(p("rmdir pg_tblspc/16400/PG_15_202209061"), "0");
  EXPECT_EQ(p("unlink pg_tblspc/16400"), "0");
  EXPECT_EQ(p("readlink pg_tblspc/16400"), errno_response(ENOENT));
  EXPECT_EQ(p("stat " + version), errno_response(ENOENT));
  EXPECT_TRUE(fs::is_empty(root_ + "/cache/tablespaces"));
  EXPECT_EQ(p("mkdir " + version), "0");
  EXPECT_EQ(p("symlink " + location + " pg_tblspc/16401"), "0");
}

TEST_F(Preload, InPlaceTablespaceIsADirectory) {
  Program p = program();
  EXPECT_EQ(p("mkdir pg_tblspc/16402"), "0");
  EXPECT_EQ(p("readlink pg_tblspc/16402"), errno_response(EINVAL));
  EXPECT_EQ(p("mkdir pg_tblspc/16402/PG_15_202209061"), "0");
  EXPECT_EQ(p("mkdir pg_tblspc/16402/PG_15_202209061/5"), "0");
  const std::string fd = open_in(p, "pg_tblspc/16402/PG_15_202209061/5/1", "create");
  EXPECT_EQ(p("write " + fd + " 3 122"), "8192");
  EXPECT_EQ(p("stat pg_tblspc/16402/PG_15_202209061/5/1"), "32768");
  EXPECT_EQ(p("ls pg_tblspc/16402/PG_15_202209061/5"), "1");
}

TEST_F(Preload, ATablespaceThatStorageHasIsThereFromTheStart) {
  ASSERT_TRUE(cache_->add_tablespace(16400, "/mnt/elsewhere"));
  ASSERT_TRUE(cache_->add_database_dir("pg_tblspc/16400/PG_15_202209061/5"));
  fs::create_directories(root_ + "/pgdata/pg_tblspc/16400/PG_15_202209061/5");
  fs::create_directories(root_ + "/remote/pg_tblspc/16400/PG_/5");
  put_remote("pg_tblspc/16400/PG_/5/100", 4, 'a');
  Program p = program();
  EXPECT_EQ(p("readlink pg_tblspc/16400"), "/mnt/elsewhere");
  EXPECT_EQ(p("read " + open_in(p, "pg_tblspc/16400/PG_15_202209061/5/100") + " 2"), "8192 99");
  EXPECT_EQ(p("read " + open_in(p, "/mnt/elsewhere/PG_15_202209061/5/100") + " 3"), "8192 100");
  const std::string fd = open_in(p, "pg_tblspc/16400/PG_15_202209061/5/200", "create");
  EXPECT_EQ(p("write " + fd + " 0 122"), "8192");
  EXPECT_FALSE(cache_->add_tablespace(16401, "/mnt/elsewhere"));
}

TEST_F(Preload, FilesAreCopiedAndReadCompletely) {
  Program p = program();
  const std::string from = open_in(p, "base/5/100");
  const std::string to = open_in(p, "base/5/500", "excl");
  EXPECT_EQ(p("copy " + from + " " + to), std::to_string(40 * 8192));
  EXPECT_EQ(p("read " + to + " 39"), "8192 116");
  EXPECT_EQ(p("slurp base/5/500"), std::to_string(40 * 8192) + " 97");
}

TEST_F(Preload, ForkedProcessesShareTheStatesAndKeepTheFiles) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  EXPECT_EQ(p("forked read " + fd + " 6"), "8192 103");
  EXPECT_EQ(p("forked write " + fd + " 6 88"), "8192");
  EXPECT_EQ(p("read " + fd + " 6"), "8192 88");
  EXPECT_EQ(source_->pages, 1);
}

TEST_F(Preload, EachProcessHasItsOwnDescriptorOfTheBlocksAndMayLoseIt) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  EXPECT_EQ(p("write " + fd + " 3 70"), "8192");
  std::string blocks;
  for (const fs::path& each : fs::directory_iterator(fmt::format("/proc/{}/fd", p.pid())))
    if (fs::read_symlink(each).filename() == "blocks") blocks = each.filename();
  ASSERT_NE(blocks, "");
  p("forked next " + blocks + " 8192");
  EXPECT_EQ(p("next " + blocks + " 1"), "1 70")
      << "a read in the child process must not move the parent's file position";
  EXPECT_EQ(p("close " + blocks), "0");
  ASSERT_EQ(open_in(p, "plain", "create"), blocks);
  EXPECT_EQ(p("write " + fd + " 4 71"), "8192");
  EXPECT_EQ(p("read " + fd + " 3 2"), "16384 70 71");
  EXPECT_EQ(p("stat plain"), "0");
}

TEST_F(Preload, InspectorReportsPresentAndWrittenBlocks) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  EXPECT_EQ(p("write " + fd + " 3 70"), "8192");
  EXPECT_EQ(p("read " + fd + " 9"), "8192 106");
  EXPECT_EQ(p("write " + fd + " 45 70"), "8192");
  std::string snapshot;
  cache_->inspector().visit_blocks(kRel, [&](const CachedBlock& block) {
    snapshot += fmt::format("{}:{}:{} ", block.blkno, static_cast<int>(block.state), block.written);
  });
  EXPECT_EQ(snapshot, "3:3:true 9:3:false 45:3:true ");
  EXPECT_EQ(cache_->inspector().nblocks(kRel), 46u);
  EXPECT_EQ(p("sizes " + fd + " base/5/100"), "376832 376832 376832");
  EXPECT_EQ(p("write " + open_in(p, "base/5/100", "r") + " 0 1"), errno_response(EBADF));
}

TEST_F(Preload, AnEvictedBlockIsFetchedAgainAndNeverOneWrittenSince) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  EXPECT_EQ(p("read " + fd + " 8"), "8192 105");
  EXPECT_EQ(cache_->evict_all(), 1u);
  EXPECT_EQ(cache_->evict_all(), 0u);
  EXPECT_FALSE(cache_->inspector().read_block(kRel, 8));
  EXPECT_EQ(p("read " + fd + " 8"), "8192 105");
  EXPECT_EQ(p("write " + fd + " 8 70"), "8192");
  EXPECT_EQ(cache_->evict_all(), 0u);
  EXPECT_EQ(p("read " + fd + " 8"), "8192 70");
}

TEST_F(Preload, ASyncOfWalWaitsForTheAgentAndOtherSyncsDoNot) {
  Program p = program();
  const std::string other = open_in(p, "base/5/100");
  EXPECT_EQ(p("write " + other + " 0 1"), "8192");
  EXPECT_EQ(p("sync " + other), "0");
  const std::string wal = open_in(p, "pg_wal/000000010000000000000003", "create");
  EXPECT_EQ(p("sync " + wal), "0");  // The sync does not wait, because no WAL has been written yet.
  EXPECT_EQ(p("write " + wal + " 2 1"), "8192");
  const auto signal = cache_->wal().wait(0, std::chrono::seconds(5));
  EXPECT_EQ(signal.seq, 1u);
  EXPECT_EQ(signal.written_upto, Lsn(3 * (16u << 20) + 3 * 8192));
  p.send("sync " + wal);
  for (int i = 0; i < 500 && cache_->wal().requested_flush_seq() == 0; ++i) usleep(2000);
  EXPECT_EQ(cache_->wal().requested_flush_seq(), 1u);
  cache_->wal().publish_flushed(1);
  EXPECT_EQ(p.receive(), "0");
  EXPECT_EQ(cache_->wal().wait(1, std::chrono::milliseconds(1)).seq, 1u);
}

TEST_F(Preload, SyncSpinsWithinItsLimitAndReturnsOnlyAfterTheFlush) {
  using namespace std::chrono_literals;
  WalChannel& words = cache_->wal();
  Program p = program();
  const std::string wal = open_in(p, "pg_wal/000000010000000000000001", "create");
  const auto sync_until = [&](std::chrono::microseconds spin, const std::function<bool()>& is_due) {
    words.set_spin_limit(spin);
    EXPECT_EQ(p("write " + wal + " 0 1"), "8192");
    p.send("sync " + wal);
    for (int i = 0; i < 15'000 && !is_due(); ++i) usleep(2000);
    EXPECT_FALSE(p.has_responded(20ms));
    words.publish_flushed(words.write_state().seq);
    EXPECT_EQ(p.receive(), "0");
    return fmt::format("{} spins, {} in vain", words.counts().spins, words.counts().spin_timeouts);
  };
  EXPECT_EQ(sync_until(1min, [&] { return words.counts().syncs == 1; }), "0 spins, 0 in vain")
      << "a sync must not spin unless the process holds WALWriteLock";
  EXPECT_EQ(p("lock 1"), "0");
  EXPECT_EQ(sync_until(0us, [&] { return words.counts().syncs == 2; }), "0 spins, 0 in vain");
  EXPECT_EQ(sync_until(1min, [&] { return words.counts().spins == 1; }), "1 spins, 0 in vain");
  EXPECT_EQ(sync_until(100us, [&] { return words.counts().spin_timeouts == 1; }), "2 spins, 1 in vain");
}

// PostgreSQL may write the last WAL page while another backend is still copying a record into it. The sync must then
// write that page again until the record is complete.
TEST_F(Preload, SyncRewritesTheLastPageUntilItsRecordIsComplete) {
  const uint64_t page = (16u << 20) + 5 * 8192;
  const auto last_byte = [&] {
    std::ifstream file(root_ + "/pgdata/pg_wal/000000010000000000000001", std::ios::binary);
    file.seekg(6 * 8192 - 1);
    return file.get();
  };
  Program p = program();
  const std::string wal = open_in(p, "pg_wal/000000010000000000000001", "create");
  EXPECT_EQ(p("lsn " + std::to_string(page + 4000)), "0");
  EXPECT_EQ(p("lock 1"), "0");
  EXPECT_EQ(p(fmt::format("walpage {} {} 7", wal, page)), "8192");
  const auto first = cache_->wal().wait(0, std::chrono::seconds(5));
  EXPECT_EQ(first.insert_upto, Lsn(page + 4000));
  EXPECT_EQ(p("copied 8"), "0");
  EXPECT_EQ(p("lsn " + std::to_string(page + 5000)), "0");
  EXPECT_EQ(last_byte(), 7);
  p.send("sync " + wal);
  cache_->wal().publish_incomplete(first.seq);
  const auto second = cache_->wal().wait(first.seq, std::chrono::seconds(30));
  EXPECT_GT(second.seq, first.seq);
  EXPECT_EQ(second.written_upto, first.written_upto);
  EXPECT_EQ(second.insert_upto, first.insert_upto)
      << "the rewrite must not extend the sync to WAL inserted later, or the sync might never finish";
  EXPECT_EQ(last_byte(), 8);
  cache_->wal().publish_incomplete(second.seq);
  const auto third = cache_->wal().wait(second.seq, std::chrono::seconds(30));
  EXPECT_GT(third.seq, second.seq);
  cache_->wal().publish_flushed(third.seq);
  EXPECT_EQ(p.receive(), "0");
}

TEST_F(Preload, SyncExcludesAnUncopiedRecordButNotOneWithoutALength) {
  Program p = program();
  const std::string wal = open_in(p, "pg_wal/000000010000000000000001", "create");
  EXPECT_EQ(p("lock 1"), "0");
  // After the page header come 13 bytes of an earlier record, a record of 50 bytes, and then the record under test.
  const auto promised = [&](uint64_t page, int page_header, int crc) {
    EXPECT_EQ(p("lsn " + std::to_string(page + 4000)), "0");
    EXPECT_EQ(p(fmt::format("walpage {} {} 0", wal, page)), "8192");
    EXPECT_EQ(p("walword 16 13"), "0");
    EXPECT_EQ(p(fmt::format("walword {} 50", page_header + 16)), "0");
    EXPECT_EQ(p(fmt::format("walword {} {}", page_header + 72 + 20, crc)), "0");
    const uint64_t seq = cache_->wal().write_state().seq;
    p.send("sync " + wal);
    cache_->wal().publish_incomplete(seq);
    const auto again = cache_->wal().wait(seq, std::chrono::seconds(30));
    cache_->wal().publish_flushed(again.seq);
    EXPECT_EQ(p.receive(), "0");
    return again.insert_upto.bytes() - page;
  };
  EXPECT_EQ(promised(16u << 20, 40, 0), 40u + 72);
  EXPECT_EQ(promised((16u << 20) + 8192, 24, 0), 24u + 72);
  EXPECT_EQ(promised((16u << 20) + 2 * 8192, 24, 1), 4000u);
}

TEST_F(Preload, OnlyItsWriterRewritesAnIncompletePage) {
  const uint64_t page = (16u << 20) + 5 * 8192;
  Program p = program();
  const std::string wal = open_in(p, "pg_wal/000000010000000000000001", "create");
  EXPECT_EQ(p("lock 1"), "0");
  EXPECT_EQ(p(fmt::format("walpage {} {} 7", wal, page)), "8192");
  const uint64_t seq = cache_->wal().wait(0, std::chrono::seconds(5)).seq;
  cache_->wal().publish_incomplete(seq);
  EXPECT_EQ(p("lock 0"), "0");
  EXPECT_EQ(p("sync " + wal), "0")
      << "a sync without WALWriteLock must return without a rewrite, because no commit waits for it";
  EXPECT_EQ(cache_->wal().write_state().seq, seq);
  // If the WAL buffer has been reused for another page, the sync must fail, which is a PANIC in PostgreSQL.
  const std::string temp = open_in(p, "pg_wal/xlogtemp.18", "create");
  EXPECT_EQ(p(fmt::format("walpage {} {} 7", temp, page + 8192)), "8192");
  EXPECT_EQ(p("lock 1"), "0");
  EXPECT_EQ(p("sync " + wal), errno_response(EIO));
}

TEST_F(Preload, AFencedProcessEndsAtItsNextCall) {
  Program idle = program();
  Program waiting = program();
  const std::string fd = open_in(idle, "base/5/100");
  const std::string wal = open_in(waiting, "pg_wal/000000010000000000000001", "create");
  EXPECT_EQ(waiting("write " + wal + " 0 1"), "8192");
  waiting.send("sync " + wal);
  EXPECT_EQ(cache_->processes().size(), 2u);
  cache_->fence();
  EXPECT_EQ(waiting.receive(), "gone");
  EXPECT_EQ(waiting.wait(), SIGKILL);
  EXPECT_EQ(idle("read " + fd + " 0"), "gone");
  EXPECT_EQ(idle.wait(), SIGKILL);
}

TEST_F(Preload, KillAllReachesForkedProcessesToo) {
  Program p = program();
  const std::string fd = open_in(p, "base/5/100");
  gate_.close();
  p.send("forked read " + fd + " 1");
  gate_.wait_for_waiter();
  EXPECT_EQ(cache_->processes().size(), 2u);
  cache_->kill_all();
  EXPECT_EQ(p.receive(), "gone");
  EXPECT_EQ(p.wait(), SIGKILL);
}

// A fixture with a small shared-memory arena, which has space for about 2,000 entries (files and relations) and 600
// chunks (the states of 64 blocks each).
class SmallArena : public Preload {
 protected:
  SmallArena() { arena_bytes_ = uint64_t{1} << 20; }
};

TEST_F(SmallArena, CreatingAndRemovingFilesNeverFillsTheArena) {
  Program p = program();
  EXPECT_EQ(p("churn base/5 10000 100 70"), "0");
  const uint64_t used = cache_->metrics().arena_bytes_used;
  EXPECT_EQ(p("churn base/5 20000 2500 1"), "0");
  EXPECT_EQ(p("churn base/5 30000 300 70"), "0");
  EXPECT_EQ(p("churn pg_xact 1000 2500 1"), "0");
  EXPECT_EQ(p("databases 1000 2500"), "0");
  EXPECT_LE(cache_->metrics().arena_bytes_used, used + (16 << 10));
  EXPECT_EQ(p("read " + open_in(p, "base/5/100") + " 3"), "8192 100")
      << "a file that existed from the start must still be readable";
  EXPECT_EQ(p("ls base/5"), "100 100_vm 200 200_init 300 PG_VERSION");
}

// Goal: Descriptors, fills and evictions of removed files do not affect the files that reuse their arena memory.
// Method: One process creates and removes files, and a second keeps using them. A third reads relations from storage,
// drops them, and keeps using their descriptors. All of them share the few free entries and chunks.
TEST_F(SmallArena, StaleDescriptorDoesNotAffectOtherFiles) {
  constexpr int kRelations = 400;
  for (int i = 0; i < kRelations; ++i)
    put_remote(fmt::format("base/5/{}", 3000 + i), 2, static_cast<char>('a' + i % 5));
  Program maker = program(), late = program(), reader = program();
  EXPECT_EQ(maker("mkdir base/77"), "0");
  maker.send("churn base/77 1000 4000 70");
  late.send("late base/77 1000 4000 2");
  std::string old;
  for (int i = 0; i < kRelations; ++i) {
    const std::string path = fmt::format("base/5/{}", 3000 + i),
                      bytes = fmt::format("16384 {} {}", 'a' + i % 5, 'b' + i % 5);
    const std::string fd = open_in(reader, path);
    ASSERT_EQ(reader("read " + fd + " 0 2"), bytes) << path;
    if (!old.empty()) {
      ASSERT_EQ(reader("write " + old + " 0 7"), "8192");
      ASSERT_EQ(reader("read " + old + " 0"), errno_response(EIO));
      reader("close " + old);
    }
    ASSERT_EQ(cache_->evict_all(), 2u);
    ASSERT_EQ(reader("read " + fd + " 0 2"), bytes) << path;
    ASSERT_EQ(reader("unlink " + path), "0");
    old = fd;
  }
  EXPECT_EQ(maker.receive(), "0");
  EXPECT_EQ(late.receive(), "0");
}

// Puts the data directory and the cache on a 6 MB tmpfs (which needs root) with a WAL reserve of 1 MB, and starts a
// program that can fill it.
class FullDisk : public Preload {
 protected:
  void SetUp() override {
    Preload::SetUp();
    cache_.reset();
    disk_ = root_ + "/disk";
    fs::create_directory(disk_);
    if (mount("tmpfs", disk_.c_str(), "tmpfs", 0, "size=6m") != 0) GTEST_SKIP() << "cannot mount a tmpfs";
    mounted_ = true;
    fs::copy(root_ + "/pgdata", disk_ + "/pgdata", fs::copy_options::recursive);
    fs::create_directory(disk_ + "/cache");
    CacheOptions options;
    options.pgdata_dir = disk_ + "/pgdata";
    options.cache_dir = disk_ + "/cache";
    options.arena_bytes = uint64_t{64} << 20;
    options.wal_reserve_bytes = kReserve;
    options.budget_bytes = 4 << 20;
    cache_ = std::move(*CacheServer::create(options));
    for (const auto& [segment, npages] : source_->slru_segments())
      ASSERT_TRUE(cache_->add_slru_segment(segment, npages));
    ASSERT_TRUE(cache_->add_database_dir("base/5"));
    ASSERT_TRUE(cache_->start(source_.get()));
    program_.emplace(disk_ + "/pgdata", *cache_);
    filler_ = open_in(*program_, "filler", "create");
  }
  void TearDown() override {
    program_.reset();
    if (cache_) cache_->stop();
    cache_.reset();
    if (mounted_) umount2(disk_.c_str(), MNT_DETACH);
    Preload::TearDown();
  }
  std::string p(const std::string& command) { return (*program_)(command); }
  // Fills the disk by writing directly to a file, as an unrelated program would. These writes bypass the preload
  // library, so the cache evicts nothing to make space for them.
  void fill_up() {
    const Fd file(open((disk_ + "/pgdata/filler").c_str(), O_WRONLY | O_APPEND | O_CLOEXEC));
    const Bytes some(kBlockSize);
    while (write(file.get(), some.data(), some.size()) > 0) {
    }
  }
  // Grows an unlogged table until the disk is full. Returns the command that failed.
  std::string fill_cache() {
    const std::string table = open_in(*program_, "base/5/900", "excl");
    open_in(*program_, "base/5/900_init", "excl");
    for (int block = 0;; ++block) {
      const std::string command = fmt::format("write {} {} 1", table, block), response = p(command);
      if (response == "8192") continue;
      EXPECT_EQ(response, errno_response(ENOSPC));
      fill_up();
      return command;
    }
  }
  uint64_t reserve() { return fs::file_size(disk_ + "/cache/wal_reserve"); }
  // Retries the command until it returns `wanted`, with a timeout that suits a slow machine.
  std::string in_time(const std::string& command, const std::string& wanted) {
    std::string response;
    for (int i = 0; i < 400 && response != wanted; ++i) {
      response = p(command);
      if (response != wanted) usleep(50000);
    }
    return response;
  }

  static constexpr uint64_t kReserve = 1 << 20;
  std::string disk_, filler_;
  bool mounted_ = false;
  std::optional<Program> program_;
};

// Goal: WAL can be written on a full disk, other files cannot take its reserve, and everything recovers when space is
// freed.
TEST_F(FullDisk, HasSpaceForWal) {
  const std::string wal = open_in(*program_, "pg_wal/000000010000000000000001", "create");
  EXPECT_EQ(p("write " + filler_ + " 0 1 200"), "1638400");
  const std::string grow = fill_cache(), table = open_in(*program_, "base/5/900");
  EXPECT_EQ(reserve(), kReserve) << "only WAL writes may use the WAL reserve";
  EXPECT_EQ(p("write " + wal + " 0 1 8"), "65536");
  EXPECT_GE(reserve(), kReserve - (256 << 10)) << "the WAL reserve must release no more space than the write needs";
  fill_up();
  EXPECT_EQ(p("write " + wal + " 8 1 8"), "65536")
      << "a WAL write must succeed, because other files cannot use the reserved space";
  const std::string next = open_in(*program_, "pg_wal/xlogtemp.17", "create");
  EXPECT_EQ(p("write " + next + " 0 1"), "8192");
  EXPECT_EQ(p(grow), errno_response(ENOSPC));  // Any free space is kept for WAL.
  EXPECT_EQ(p("allocate " + table + " 450"), errno_response(ENOSPC));
  EXPECT_EQ(p("write " + table + " 0 2"), "8192") << "overwriting an existing block must succeed on a full disk";
  EXPECT_EQ(p("allocate " + table + " 1"), "0");
  EXPECT_EQ(p("truncate " + filler_ + " 0"), "0");
  EXPECT_EQ(in_time(grow, "8192"), "8192");
  EXPECT_EQ(p("allocate " + table + " 450"), "0");
  EXPECT_EQ(reserve(), kReserve);
}

// Goal: All space that becomes free goes to the WAL reserve, and INSERT works again as soon as the reserve is complete.
TEST_F(FullDisk, WritesResumeWhenTheReserveIsRefilled) {
  const std::string wal = open_in(*program_, "pg_wal/000000010000000000000001", "create");
  const std::string other = open_in(*program_, "other", "create");
  EXPECT_EQ(p("write " + other + " 0 1 80"), "655360");
  const std::string grow = fill_cache();
  EXPECT_EQ(p("write " + wal + " 0 1 32"), "262144");
  EXPECT_EQ(p(grow), errno_response(ENOSPC));
  EXPECT_EQ(p("truncate " + other + " 0"), "0");
  EXPECT_EQ(in_time(grow, "8192"), "8192");
}

// Goal: A write whose failure would be a PANIC in PostgreSQL gets space. A write to an ordinary file does not.
TEST_F(FullDisk, HasSpaceForSlrusAndCriticalSections) {
  const std::string slru = open_in(*program_, "pg_xact/0001", "create");
  const std::string plain = open_in(*program_, "pg_logical", "create");
  const std::string grow = fill_cache(), table = open_in(*program_, "base/5/900");
  EXPECT_EQ(p("write " + slru + " 0 1 16"), "131072");
  fill_up();
  EXPECT_EQ(p("write " + plain + " 0 1"), errno_response(ENOSPC));
  EXPECT_EQ(p("critical 1"), "0");
  EXPECT_EQ(p("write " + plain + " 0 1"), "8192");
  EXPECT_EQ(p(grow), "8192");
  EXPECT_EQ(p("critical 0"), "0");
  EXPECT_EQ(p("write " + table + " 1000 1"), errno_response(ENOSPC));
}

// Goal: On a full disk, reads from storage keep working without using up the WAL reserve, because the cache makes space
// by evicting blocks that PostgreSQL has not modified.
TEST_F(FullDisk, ReadsEvictOtherReadBlocks) {
  const std::string old = open_in(*program_, "base/5/100");
  EXPECT_EQ(p("write " + old + " 0 7"), "8192");
  fill_cache();
  for (int i = 0; i < 3; ++i) {
    for (int block = 1; block < 40; ++block)
      ASSERT_EQ(p(fmt::format("read {} {}", old, block)), fmt::format("8192 {}", 'a' + block % 20));
    EXPECT_TRUE(p("read " + old + " 0 40").starts_with("327680 7 98 99"))
        << "a read of more blocks than the cache can hold must succeed";
  }
  EXPECT_EQ(reserve(), kReserve);
  EXPECT_EQ(p("write " + old + " 1 9"), "8192") << "a write to an evicted block must succeed";
  EXPECT_EQ(p("read " + old + " 0 2"), "16384 7 9");
}

// Goal: WAL never runs out of space while the cache has evictable blocks, regardless of its volume and write rate.
TEST_F(FullDisk, CleanBlocksAreEvictedForWal) {
  put_remote("base/5/400", 320, 'a');
  const std::string wal = open_in(*program_, "pg_wal/000000010000000000000001", "create");
  const std::string table = open_in(*program_, "base/5/400");
  for (int block = 0; block < 320; block += 32)
    ASSERT_TRUE(p(fmt::format("read {} {} 32", table, block)).starts_with("262144"));
  EXPECT_EQ(p("write " + table + " 7 7"), "8192");
  fill_up();
  for (int block = 0; block < 256; block += 32) ASSERT_EQ(p(fmt::format("write {} {} 1 32", wal, block)), "262144");
  EXPECT_EQ(p("read " + table + " 7"), "8192 7");
  EXPECT_EQ(p("read " + table + " 8"), "8192 105");
}

// Goal: On a full disk, a checkpoint is requested to remove WAL before max_wal_size is reached.
TEST_F(FullDisk, RequestsCheckpoints) {
  const std::string wal = open_in(*program_, "pg_wal/000000010000000000000001", "create");
  EXPECT_EQ(p("write " + wal + " 500 1 16"), "131072");
  fill_cache();
  EXPECT_EQ(p("checkpoints"), "0");
  EXPECT_EQ(p("write " + wal + " 1020 1 8"), "65536");
  EXPECT_EQ(p("checkpoints"), "1");
  EXPECT_EQ(p("write " + wal + " 1028 1 8"), "65536");
  EXPECT_EQ(p("checkpoints"), "0") << "no second checkpoint may be requested while the first is pending";
}

// Goal: Any file that needs space gets the space of evictable blocks, so a disk that is full of such blocks is still
// usable.
TEST_F(FullDisk, CleanBlocksAreEvictedForGrowingFiles) {
  put_remote("base/5/400", 320, 'a');
  const std::string old = open_in(*program_, "base/5/400");
  const std::string table = open_in(*program_, "base/5/900", "excl");
  const std::string temporary = open_in(*program_, "sorted", "create");
  for (int block = 0; block < 320; block += 32)
    ASSERT_TRUE(p(fmt::format("read {} {} 32", old, block)).starts_with("262144"));
  fill_up();
  for (int block = 0; block < 96; block += 8) ASSERT_EQ(p(fmt::format("write {} {} 5 8", table, block)), "65536");
  EXPECT_EQ(p("allocate " + table + " 128"), "0");
  for (int block = 0; block < 96; block += 8) ASSERT_EQ(p(fmt::format("write {} {} 6 8", temporary, block)), "65536");
  EXPECT_EQ(p("read " + table + " 95"), "8192 5");
  EXPECT_EQ(p("read " + old + " 8"), "8192 105");
  EXPECT_GE(reserve(), kReserve / 2);
}

// Goal: A write that is cut short by a lack of space is also handled as a full disk.
TEST_F(FullDisk, ShortWriteCountsAsAFullDisk) {
  const std::string wal = open_in(*program_, "pg_wal/000000010000000000000001", "create");
  const std::string slru = open_in(*program_, "pg_xact/0001", "create");
  const std::string plain = open_in(*program_, "pg_logical", "create");
  const std::string other = open_in(*program_, "other", "create");
  const auto leave_one_page = [&] {
    EXPECT_EQ(p("truncate " + other + " 0"), "0");
    EXPECT_EQ(p("part " + other + " 0 1 4096"), "4096");
    fill_up();
    EXPECT_EQ(p("truncate " + other + " 0"), "0");
  };
  leave_one_page();
  EXPECT_EQ(p("write " + wal + " 0 1"), "8192");
  leave_one_page();
  EXPECT_EQ(p("write " + slru + " 0 1"), "8192");
  EXPECT_EQ(p("critical 1"), "0");
  leave_one_page();
  EXPECT_EQ(p("write " + plain + " 0 1"), "8192");
  leave_one_page();
  EXPECT_EQ(p("size " + plain), "8192");
  EXPECT_EQ(p("put " + plain + " 1 8192"), "8192");
  EXPECT_EQ(p("size " + plain), "16384") << "the retry of a short write must not append the first half again";
}

// Goal: Without free inodes, releasing the reserve does not help to create a file. The call must fail instead of
// retrying forever.
TEST_F(FullDisk, LacksInodes) {
  struct statvfs disk;
  ASSERT_EQ(statvfs(disk_.c_str(), &disk), 0);
  const std::string inodes = fmt::format("size=6m,nr_inodes={}", disk.f_files - disk.f_ffree);
  ASSERT_EQ(mount("tmpfs", disk_.c_str(), "tmpfs", MS_REMOUNT, inodes.c_str()), 0);
  EXPECT_EQ(p("open pg_wal/xlogtemp.17 create"), errno_response(ENOSPC));
}

// Goal: DROP DATABASE, which only unlinks files, frees their space.
TEST_F(FullDisk, ReusesTheSpaceOfRemovedFiles) {
  const std::string temporary = open_in(*program_, "sorted", "create");
  fill_cache();
  EXPECT_EQ(p("write " + temporary + " 0 1 256"), errno_response(ENOSPC));
  EXPECT_EQ(p("unlink base/5/900"), "0");
  EXPECT_EQ(p("write " + temporary + " 0 1 256"), "2097152");
}

// Goal: fclose() closes the descriptor of a WAL file without the preload library seeing it. If the WAL reserve file
// then gets the same descriptor number, the library must not mistake it for WAL.
TEST_F(FullDisk, HasSpaceForWalAfterWalWasReadAsAStream) {
  const std::string wal = open_in(*program_, "pg_wal/000000010000000000000001", "create");
  EXPECT_EQ(p("write " + wal + " 0 1"), "8192");
  EXPECT_EQ(p("slurp pg_wal/000000010000000000000001"), "8192 1");
  fill_up();
  EXPECT_EQ(p("write " + wal + " 1 1"), "8192");
}

// Goal: No signal handler runs while the WAL reserve is locked. A handler that also needs the reserve would deadlock.
TEST_F(FullDisk, BlocksSignalsWhileItUsesTheReserve) {
  const std::string wal = open_in(*program_, "pg_wal/000000010000000000000001", "create");
  fill_up();
  const Fd lock(open((disk_ + "/cache/wal_reserve").c_str(), O_RDWR | O_CLOEXEC));
  ASSERT_EQ(flock(lock.get(), LOCK_EX), 0);
  program_->send("write " + wal + " 0 1");
  const auto holds_signals = [&] {
    std::ifstream status(fmt::format("/proc/{}/status", program_->pid()));
    for (std::string line; std::getline(status, line);)
      if (line.starts_with("SigBlk:")) return (std::stoull(line.substr(7), nullptr, 16) >> (SIGTERM - 1) & 1) != 0;
    return false;
  };
  bool held = false;
  for (int i = 0; i < 100 && !held; ++i, usleep(50000)) held = holds_signals();
  EXPECT_TRUE(held);
  EXPECT_EQ(flock(lock.get(), LOCK_UN), 0);
  EXPECT_EQ(program_->receive(), "8192");
  EXPECT_FALSE(holds_signals());
}

// What the simulated PostgreSQL has put into WAL: the main data of each record inserted since the previous call of
// inserted(), and the LSN up to which WAL is flushed.
struct Inserted {
  std::vector<Bytes> records;
  uint64_t flushed = 0;
};
Inserted inserted(Program& p) {
  std::istringstream response(p("wal"));
  Inserted result;
  std::string word;
  response >> word >> result.flushed;
  while (response >> word) {
    EXPECT_TRUE(word.starts_with("21:")) << "each inserted record must be a logical message (resource manager 21)";
    Bytes bytes;
    for (size_t i = 3; i + 1 < word.size(); i += 2)
      bytes.push_back(static_cast<std::byte>(std::stoi(word.substr(i, 2), nullptr, 16)));
    result.records.push_back(std::move(bytes));
  }
  return result;
}

class PreloadAuxiliary : public Preload {
 protected:
  void SetUp() override {
    Preload::SetUp();
    cache_->set_auxiliary_key(kKey);
    for (const char* dir : {"pg_replslot/s", "pg_logical/snapshots", "pg_logical/mappings"})
      fs::create_directories(root_ + "/pgdata/" + dir);
    set_state(6);
  }
  void set_state(char state) {
    std::ofstream(root_ + "/pgdata/global/pg_control", std::ios::binary)
        << std::string(16, 'x') << state << std::string(3, 0);
  }
  void put(const std::string& path, const std::string& text) {
    std::ofstream(root_ + "/pgdata/" + path, std::ios::binary) << text;
  }
  static Bytes message(std::string_view path, std::string_view content, bool removed = false) {
    return pg::encode_auxiliary_message({path, removed, as_bytes(content)}, kKey);
  }
  static constexpr pg::AuxiliaryKey kKey{std::byte{1}, std::byte{2}};
  static constexpr const char* kSlot = "pg_replslot/s/state";
  static constexpr const char* kSnapshot = "pg_logical/snapshots/0-16B5A50.snap";
};

TEST_F(PreloadAuxiliary, ASlotGoesIntoWalWhenItsDirectoryIsSynced) {
  Program p = program();
  EXPECT_EQ(p("fsync pg_replslot/s"), "0");
  EXPECT_TRUE(inserted(p).records.empty()) << "no WAL record may be written before the slot has a state file";
  put(kSlot, "one");
  EXPECT_EQ(p("fsync pg_replslot/s"), "0");
  Inserted first = inserted(p);
  EXPECT_EQ(first.records, std::vector<Bytes>{message(kSlot, "one")});
  EXPECT_EQ(first.flushed, 101u) << "the sync must flush WAL up to the slot's record";
  EXPECT_EQ(p("fsync pg_replslot/s"), "0");
  EXPECT_TRUE(inserted(p).records.empty()) << "an unchanged slot must not be written to WAL again";
  // Replace the replication slot's state file with different contents of the same size. Like PostgreSQL, write a
  // temporary file first and rename it.
  put("pg_replslot/s/state.tmp", "two");
  EXPECT_EQ(p("rename pg_replslot/s/state.tmp pg_replslot/s/state"), "0");
  EXPECT_EQ(p("fsync pg_replslot/s"), "0");
  EXPECT_EQ(inserted(p).records, std::vector<Bytes>{message(kSlot, "two")});
  EXPECT_EQ(p("rename pg_replslot/s pg_replslot/s.tmp"), "0");
  const Inserted dropped = inserted(p);
  EXPECT_EQ(dropped.records, std::vector<Bytes>{message(kSlot, "", true)});
  EXPECT_EQ(dropped.flushed, 103u);
  EXPECT_EQ(p("fsync pg_replslot/s.tmp"), "0");
  EXPECT_EQ(p("unlink pg_replslot/s.tmp/state"), "0");
  EXPECT_TRUE(inserted(p).records.empty());
}

// A process receives the data directory's aliases as a colon-separated list. The real path may still contain a colon.
class PreloadWithColon : public PreloadAuxiliary {
 protected:
  PreloadWithColon() { name_ = "/tmp/helium_vfs_10:30_XXXXXX"; }
};

TEST_F(PreloadWithColon, ASlotGoesIntoWal) {
  Program p = program();
  put(kSlot, "one");
  EXPECT_EQ(p("fsync pg_replslot/s"), "0");
  EXPECT_EQ(inserted(p).records, std::vector<Bytes>{message(kSlot, "one")});
  EXPECT_EQ(p("stat " + root_ + "/pgdata/base/5/100"), std::to_string(40 * 8192));
  EXPECT_EQ(p("stat /somewhere/else/base/5/100"), std::to_string(40 * 8192));
}

TEST_F(PreloadAuxiliary, SnapshotsAndMappingsGoIntoWalAndOutAgain) {
  Program p = program();
  put(kSnapshot, "snap");
  const std::string mapping = "pg_logical/mappings/map-5-4eb-0_16B5A50-2f1-2f2";
  EXPECT_EQ(p("append " + mapping + " one"), "3");
  EXPECT_EQ(p("fsync " + std::string(kSnapshot)), "0");
  EXPECT_EQ(p("fsync " + mapping), "0");
  EXPECT_EQ(p("fsync " + mapping), "0");
  EXPECT_EQ(inserted(p).records, (std::vector<Bytes>{message(kSnapshot, "snap"), message(mapping, "one")}));
  EXPECT_EQ(p("append " + mapping + " two"), "3");
  EXPECT_EQ(p("fsync " + mapping), "0");
  EXPECT_EQ(inserted(p).records, std::vector<Bytes>{message(mapping, "onetwo")});
  EXPECT_EQ(p("unlink " + std::string(kSnapshot)), "0");
  EXPECT_EQ(inserted(p).records, std::vector<Bytes>{message(kSnapshot, "", true)});
  // Syncing a file that only resembles a logical decoding file, by its name or directory, writes no WAL record.
  put("pg_logical/snapshots/0-16B5A50.snap.7.tmp", "x");
  fs::create_directories(root_ + "/pgdata/base/pg_replslot/s");
  put("base/pg_replslot/s/state", "x");
  EXPECT_EQ(p("fsync pg_logical/snapshots/0-16B5A50.snap.7.tmp"), "0");
  EXPECT_EQ(p("fsync base/pg_replslot/s"), "0");
  EXPECT_EQ(p("fsync pg_logical/snapshots"), "0");
  EXPECT_TRUE(inserted(p).records.empty());
}

TEST_F(PreloadAuxiliary, AMappingMayHaveAnySize) {
  Program p = program();
  const std::string mapping = "pg_logical/mappings/map-5-4eb-0_16B5A50-2f1-2f2";
  put(mapping, "");
  fs::resize_file(root_ + "/pgdata/" + mapping, pg::kAuxiliaryPieceMax + 5);
  EXPECT_EQ(p("fsync " + mapping), "0");
}

TEST_F(PreloadAuxiliary, AlterSystemIsSavedAndManagedSettingsAreRefused) {
  Program p = program();
  const auto alter = [&](const std::string& text) {
    put("postgresql.auto.conf.tmp", text);
    const std::string response = p("fsync postgresql.auto.conf.tmp");
    if (response != "0") return response;
    EXPECT_EQ(p("rename postgresql.auto.conf.tmp postgresql.auto.conf"), "0");
    return p("fsync postgresql.auto.conf");
  };
  const auto saved_settings = [&] {
    std::ifstream file(root_ + "/postgresql.auto.conf");
    return std::string(std::istreambuf_iterator<char>(file), {});
  };
  EXPECT_EQ(alter("# by hand\nwork_mem = '77MB'\n"), "0");
  EXPECT_EQ(saved_settings(), "# by hand\nwork_mem = '77MB'\n");
  EXPECT_EQ(alter("work_mem = '78MB'\n"), "0");
  EXPECT_EQ(saved_settings(), "work_mem = '78MB'\n");
  // ALTER SYSTEM on a forbidden setting fails with EPERM here. In a real PostgreSQL, ereport() also gives the reason.
  EXPECT_EQ(alter("work_mem = '79MB'\nfsync = 'off'\n"), errno_response(EPERM));
  EXPECT_EQ(alter("full_page_writes = 'on'\n"), errno_response(EPERM));
  EXPECT_EQ(saved_settings(), "work_mem = '78MB'\n");
  EXPECT_TRUE(inserted(p).records.empty());
  // If Helium cannot save its copy of the ALTER SYSTEM settings, the sync fails before PostgreSQL replaces
  // postgresql.auto.conf. Otherwise the new settings would take effect although ALTER SYSTEM reported an ERROR.
  fs::create_directory(root_ + "/postgresql.auto.conf.new");
  put("postgresql.auto.conf.tmp", "work_mem = '80MB'\n");
  EXPECT_EQ(p("fsync postgresql.auto.conf.tmp"), errno_response(EISDIR));
  EXPECT_EQ(p("unlink postgresql.auto.conf.tmp"), "0");
  fs::remove(root_ + "/postgresql.auto.conf.new");
  EXPECT_EQ(p("fsync postgresql.auto.conf"), "0");
  EXPECT_EQ(saved_settings(), "work_mem = '78MB'\n");
  EXPECT_EQ(alter("work_mem = '81MB'\n"), "0");
  EXPECT_EQ(saved_settings(), "work_mem = '81MB'\n");
}

TEST_F(PreloadAuxiliary, NoRecordIsWrittenWhenWalIsNotWritable) {
  Program p = program();
  put(kSlot, "one");
  for (const char state : {0, 1, 3, 5}) {
    set_state(state);
    EXPECT_EQ(p("fsync pg_replslot/s"), "0");
  }
  set_state(6);
  put("postmaster.pid", "1\n/data\n1\n5432\n\nlocalhost\n1\nstopping\n");
  EXPECT_EQ(p("walsender 1"), "0");
  EXPECT_EQ(p("fsync pg_replslot/s"), "0");
  EXPECT_TRUE(inserted(p).records.empty());
  EXPECT_EQ(p("walsender 0"), "0");
  EXPECT_EQ(p("fsync pg_replslot/s"), "0");
  EXPECT_EQ(inserted(p).records, std::vector<Bytes>{message(kSlot, "one")})
      << "unlike a walsender, a backend may still write WAL during shutdown";
  fs::resize_file(root_ + "/pgdata/" + kSlot, 4097);
  EXPECT_EQ(p("fsync pg_replslot/s"), errno_response(EFBIG));
  EXPECT_TRUE(inserted(p).records.empty());
}

TEST_F(Preload, APresentBlockCostsLittleMoreThanTheSystemCall) {
  Program p = program();
  const std::string ours = open_in(p, "base/5/100");
  {
    std::ofstream(root_ + "/pgdata/plain", std::ios::binary) << std::string(kBlockSize, 'a');
  }
  const std::string plain = open_in(p, "plain", "r");
  EXPECT_EQ(p("read " + ours + " 0"), "8192 97");
  if (ptrace(PTRACE_SEIZE, p.pid(), nullptr, nullptr) != 0) GTEST_SKIP() << "ptrace is not permitted";
  constexpr int kReads = 10;
  // Returns how often `request` stops the program between the two signals that surround its reads.
  const auto count_stops = [&](auto request, const std::string& fd) {
    p.send(fmt::format("traced-reads {} {}", fd, kReads));
    int stops = 0, status = 0;
    waitpid(p.pid(), &status, 0);
    while (ptrace(request, p.pid(), nullptr, nullptr) == 0 && waitpid(p.pid(), &status, 0) > 0 &&
           WSTOPSIG(status) == SIGTRAP)
      ++stops;
    ptrace(PTRACE_CONT, p.pid(), nullptr, nullptr);
    EXPECT_EQ(p.receive(), "0");
    EXPECT_GT(stops, kReads);
    return stops;
  };
  EXPECT_EQ(count_stops(PTRACE_SYSCALL, ours), count_stops(PTRACE_SYSCALL, plain));
  const int instructions = (count_stops(PTRACE_SINGLESTEP, ours) - count_stops(PTRACE_SINGLESTEP, plain)) / kReads;
  printf("a present block costs %d instructions more\n", instructions);
  EXPECT_LT(instructions, 800);
}

}  // namespace
}  // namespace helium::vfs
