// Goal: the data directory contains what PostgreSQL needs to start at the start LSN, and no path leads outside it.
// Method: the tests write it from a handmade bootstrap response and read the files back. The integration tests check
// that PostgreSQL starts from it.

#include "compute/agent/postgres/data_directory.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include <cstdlib>

#include "common/io/durable_file.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_stream.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;

class DataDirectoryTest : public testing::Test {
 protected:
  DataDirectoryTest() {
    char name[] = "/tmp/helium-datadir-XXXXXX";
    dir_ = ::mkdtemp(name);
  }
  ~DataDirectoryTest() override { fs::remove_all(dir_); }
  fs::path dir_;
};

TEST(SafePath, StaysInside) {
  for (const char* good : {"PG_VERSION", "base/5/pg_filenode.map", "a..b/c"})
    EXPECT_TRUE(is_safe_relative_path(good)) << good;
  for (const char* bad : {"", "/etc/passwd", "../x", "a/../b", "a//b", "a/", "./a", ".."})
    EXPECT_FALSE(is_safe_relative_path(bad)) << bad;
}

TEST_F(DataDirectoryTest, FilesOfEarlierRunsAreMovedToTheTrashAndRemoved) {
  ASSERT_TRUE(make_empty_dirs(dir_));
  ASSERT_TRUE(write_durable(dir_ / "pgdata" / "old", as_bytes("x")));
  ASSERT_TRUE(write_durable(dir_ / "cache" / "old", as_bytes("x")));
  ASSERT_TRUE(make_empty_dirs(dir_));
  EXPECT_TRUE(fs::is_empty(dir_ / "pgdata"));
  EXPECT_TRUE(fs::is_empty(dir_ / "cache"));
  EXPECT_EQ(fs::status(dir_ / "pgdata").permissions(), fs::perms::owner_all);
  std::atomic<bool> stop = true;
  remove_trash(dir_, stop);
  EXPECT_TRUE(fs::exists(dir_ / "trash")) << "an interrupted removal must leave the trash directory for the next run";
  stop = false;
  remove_trash(dir_, stop);
  EXPECT_FALSE(fs::exists(dir_ / "trash"));
}

// Method: the cache of an earlier run fills a tmpfs (needs root).
TEST_F(DataDirectoryTest, FilesOfEarlierRunsAreRemovedToFreeSpace) {
  if (::mount("tmpfs", dir_.c_str(), "tmpfs", 0, "size=80m") != 0) GTEST_SKIP() << "cannot mount a tmpfs";
  const auto fill = [](const fs::path& path, off_t bytes) {
    const Result<Fd> file = open_file(path, O_CREAT | O_WRONLY);
    return file && ::posix_fallocate(file->get(), 0, bytes) == 0;
  };
  ASSERT_TRUE(make_empty_dirs(dir_));
  ASSERT_TRUE(fill(dir_ / "cache" / "16384", 70 << 20));
  EXPECT_TRUE(make_empty_dirs(dir_));
  EXPECT_FALSE(fs::exists(dir_ / "trash"));

  ASSERT_TRUE(fill(dir_ / "of-another-program", 20 << 20));
  const Status refused = make_empty_dirs(dir_);
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, ErrorCode::kNoSpace);
  EXPECT_TRUE(
      refused.error().message.starts_with("not enough disk space to start: 64 MB are needed in '" + dir_.string()) &&
      refused.error().message.ends_with("60 MB are free") && refused.error().hint.contains("Free some space"))
      << refused.error().message;
  ::umount(dir_.c_str());
}

// Regression tests: an endpoint whose disk had no free block or no free inode never started again.
class FilledDiskTest : public DataDirectoryTest {
 protected:
  ~FilledDiskTest() override { ::umount(dir_.c_str()); }
  void fill_to_the_last_block() {
    ASSERT_TRUE(make_empty_dirs(dir_));
    fs::remove_all(dir_ / "trash");
    ASSERT_TRUE(write_durable(dir_ / "endpoint.json", as_bytes("x")));
    for (size_t size = 1 << 20; size >= 512; size /= 2) {
      const Result<Fd> file = open_file(dir_ / "cache" / "16384", O_CREAT | O_WRONLY | O_APPEND);
      ASSERT_TRUE(file);
      const Bytes batch(size);
      while (::write(file->get(), batch.data(), size) > 0) ::fdatasync(file->get());
    }
    ASSERT_NE(::mkdir((dir_ / "another").c_str(), 0700), 0) << "the test needs a full disk, but mkdir succeeded";
  }
};

// Method: an ext4 image on a loop device, where even a directory needs a block (needs root).
TEST_F(FilledDiskTest, FilesOfEarlierRunsAreRemovedBeforeAnythingIsCreated) {
  const fs::path image = dir_.string() + ".ext4";
  const std::string make = "truncate -s 100M '" + image.string() + "' && /sbin/mkfs.ext4 -q -m 0 '" + image.string() +
                           "' 2>&1 && mount -o loop '" + image.string() + "' '" + dir_.string() + "' 2>&1";
  const int created = std::system(make.c_str());
  fs::remove(image);
  if (created != 0) GTEST_SKIP() << "cannot mount an ext4";
  fill_to_the_last_block();
  Status empty = make_empty_dirs(dir_);
  EXPECT_TRUE(empty) << empty.error().message;
  EXPECT_TRUE(fs::is_empty(dir_ / "pgdata") && fs::is_empty(dir_ / "cache"));
  fill_to_the_last_block();
  discard_local_files(dir_, std::chrono::seconds(60));
  for (const char* gone : {"pgdata", "cache", "trash"}) EXPECT_FALSE(fs::exists(dir_ / gone)) << gone;
}

TEST_F(FilledDiskTest, EarlierRunsMayHaveUsedAllInodes) {
  if (::mount("tmpfs", dir_.c_str(), "tmpfs", 0, "nr_inodes=3000") != 0) GTEST_SKIP() << "cannot mount a tmpfs";
  ASSERT_TRUE(make_empty_dirs(dir_));
  fs::remove_all(dir_ / "trash");
  for (int i = 0; open_file(dir_ / "cache" / std::to_string(i), O_CREAT | O_WRONLY); ++i) {
  }
  const Status empty = make_empty_dirs(dir_);
  EXPECT_TRUE(empty) << empty.error().message;
  EXPECT_TRUE(fs::is_empty(dir_ / "cache"));
  for (int i = 0; i < 2500; ++i) ASSERT_TRUE(open_file(dir_ / std::to_string(i), O_CREAT | O_WRONLY));
  const Status refused = make_empty_dirs(dir_);
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, ErrorCode::kNoSpace);
  EXPECT_NE(refused.error().message.find("files"), std::string::npos) << refused.error().message;
}

TEST_F(DataDirectoryTest, WhatTheNextStartWouldNotUseIsDiscarded) {
  ASSERT_TRUE(make_empty_dirs(dir_));
  ASSERT_TRUE(write_durable(dir_ / "cache" / "block", as_bytes("x")));
  ASSERT_TRUE(write_durable(dir_ / "endpoint.json", as_bytes("x")));
  discard_local_files(dir_, std::chrono::seconds(60));
  for (const char* gone : {"pgdata", "cache", "trash"}) EXPECT_FALSE(fs::exists(dir_ / gone)) << gone;
  EXPECT_TRUE(fs::exists(dir_ / "endpoint.json"));
  ASSERT_TRUE(make_empty_dirs(dir_));
  ASSERT_TRUE(write_durable(dir_ / "cache" / "block", as_bytes("x")));
  discard_local_files(dir_, std::chrono::seconds(0));
  EXPECT_TRUE(fs::exists(dir_ / "cache")) << "the cache directory must remain, because the next start reuses it";
  EXPECT_TRUE(make_empty_dirs(dir_));
}

TEST_F(DataDirectoryTest, WalSegmentsAreFullSizeSparseFiles) {
  const Lsn x(2 * pg::kWalSegmentSize - 16);
  const Bytes wal(48, std::byte{7});  // Extends into the next segment.
  ASSERT_TRUE(write_wal_segments(dir_, pg::build_sparse_pieces(x, wal, 77, 15)));
  const std::vector<Bytes> expected = pg::build_sparse_segments(x, wal, 77, 15);
  ASSERT_EQ(expected.size(), 2u);
  for (uint64_t segno : {1, 2}) {
    const fs::path path = dir_ / pg::wal_segment_name(1, segno);
    const Result<Bytes> back = read_file(path);
    ASSERT_TRUE(back);
    EXPECT_EQ(*back, expected[segno - 1]);
    struct stat status{};
    ASSERT_EQ(::stat(path.c_str(), &status), 0);
    EXPECT_LT(static_cast<uint64_t>(status.st_blocks) * 512, pg::kWalSegmentSize / 8);
  }
}

TEST_F(DataDirectoryTest, AResponseWithAPathOutsidePgdataIsRefused) {
  for (const bool as_file : {false, true}) {
    wire::BootstrapReply bootstrap;
    bootstrap.pg_version = 15;
    if (as_file) {
      bootstrap.files.push_back({"../evil", 0600, {}});
    } else {
      bootstrap.dirs.push_back("base/../../evil");
    }
    const fs::path pgdata = dir_ / (as_file ? "a" : "b");
    fs::create_directory(pgdata);
    const Status written = write_data_directory(pgdata, {bootstrap, {}, {}, 0});
    ASSERT_FALSE(written);
    EXPECT_EQ(written.error().code, ErrorCode::kInvalid);
    EXPECT_FALSE(fs::exists(dir_ / "evil"));
  }
}

TEST_F(DataDirectoryTest, OnlyLinksInTheResponseAreTablespaces) {
  const auto link = [](std::string path, std::string_view location) {
    const ByteView bytes = as_bytes(location);
    return wire::BootstrapFile{std::move(path), S_IFLNK | 0777, Bytes(bytes.begin(), bytes.end())};
  };
  wire::BootstrapReply bootstrap;
  bootstrap.files = {{"PG_VERSION", 0600, {}}, link("pg_tblspc/16400", "/mnt/fast"), link("pg_tblspc/16401", "/b")};
  const auto tablespaces = tablespaces_of(bootstrap);
  ASSERT_TRUE(tablespaces) << tablespaces.error().message;
  EXPECT_EQ(*tablespaces, (std::vector<Tablespace>{{16400, "/mnt/fast"}, {16401, "/b"}}));
  for (const wire::BootstrapFile& bad :
       {link("pg_tblspc/16400", ""), link("pg_tblspc/16400", "relative"),
        link("pg_tblspc/16400", std::string_view("/a\0b", 4)), link("pg_tblspc/16400", "/" + std::string(1023, 'x')),
        link("base/5", "/a"), link("pg_tblspc/../x", "/a"), link("/etc/passwd", "/a")}) {
    bootstrap.files = {bad};
    EXPECT_FALSE(tablespaces_of(bootstrap)) << bad.path;
  }
}

// The checkpoint record crosses a page boundary at 1.4 % of all offsets, and sometimes a segment boundary.
TEST_F(DataDirectoryTest, TheStartCheckpointParsesAtEveryOffset) {
  for (uint64_t offset = 0; offset < pg::kWalPageSize; offset += 8) {
    const Lsn page(offset % 16 == 0 ? 0x3000000 : 0x4000000 - pg::kWalPageSize);
    if (offset != 0 && offset < pg::wal_page_header_size(page)) continue;
    wire::BootstrapReply bootstrap;
    bootstrap.pg_version = 15;
    bootstrap.system_identifier = 77;
    bootstrap.lsn = page + offset;
    bootstrap.prev_record_start = Lsn(page.bytes() - 200);
    bootstrap.checkpoint.next_full_xid = 12345;
    const pg::SyntheticCheckpoint checkpoint =
        make_start_checkpoint(bootstrap, PgSettings{.full_page_writes = true, .wal_level = 2}, 1795000000);
    EXPECT_TRUE(checkpoint.checkpoint.full_page_writes);
    EXPECT_EQ(checkpoint.checkpoint.wal_level, 2);
    EXPECT_EQ(checkpoint.checkpoint.redo, checkpoint.record_start);
    EXPECT_EQ(checkpoint.checkpoint.next_full_xid, 12345u);
    EXPECT_EQ(checkpoint.checkpoint.time, 1795000000);
    pg::WalStreamDecoder decoder(bootstrap.lsn);
    decoder.feed(checkpoint.wal);
    const auto record = decoder.next();
    ASSERT_TRUE(record && *record) << offset;
    EXPECT_EQ((*record)->end_lsn, checkpoint.end_lsn);
  }
}

}  // namespace
}  // namespace helium::agent
