// Goal: The thresholds by which the compute's disk is shared are consistent with each other.

#include "compute/vfs/eviction/disk_space_manager.h"

#include <errno.h>
#include <fcntl.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>

#include "common/io/fd.h"

namespace helium::vfs {
namespace {

constexpr uint64_t kMegabyte = 1 << 20;

TEST(DiskSpaceRules, AUsedUpQuotaIsAFullDisk) {
  EXPECT_TRUE(is_disk_full(ENOSPC));
  EXPECT_TRUE(is_disk_full(EDQUOT));
  EXPECT_FALSE(is_disk_full(EIO));
}

TEST(DiskSpaceRules, WalIsBoundedByTheDisk) {
  EXPECT_EQ(max_wal_size_for(0), 64 * kMegabyte);
  EXPECT_EQ(max_wal_size_for(400 * kMegabyte), 100 * kMegabyte);
  EXPECT_EQ(max_wal_size_for(uint64_t{1} << 40), 1024 * kMegabyte);
}

TEST(DiskSpaceRules, AStartNeedsBytesAndInodes) {
  EXPECT_TRUE(may_start({bytes_to_start(), kFilesToStart}));
  EXPECT_FALSE(may_start({bytes_to_start() - 1, kFilesToStart}));
  EXPECT_FALSE(may_start({bytes_to_start(), kFilesToStart - 1}));
  EXPECT_TRUE(must_clean_before_start({.bytes = 500 * kMegabyte}));
  EXPECT_TRUE(must_clean_before_start({.bytes = 600 * kMegabyte, .files = kFilesToStart}));
  EXPECT_FALSE(must_clean_before_start({.bytes = 600 * kMegabyte}));
}

TEST(WalReserve, ReleasesSpaceForAWriteAndIsRefilled) {
  char name[] = "/tmp/helium-reserve-XXXXXX";
  const std::filesystem::path dir = ::mkdtemp(name);
  const Fd fd(::open(dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  errno = ENOSPC;
  EXPECT_FALSE(release_wal_reserve(fd.get(), 8192)) << "no space can be released before the WAL reserve exists";
  EXPECT_EQ(errno, ENOSPC);
  EXPECT_EQ(wal_reserve_size(fd.get()), 0u);
  ASSERT_EQ(restore_wal_reserve(fd.get(), kMegabyte), static_cast<int64_t>(kMegabyte));
  EXPECT_EQ(restore_wal_reserve(fd.get(), kMegabyte), static_cast<int64_t>(kMegabyte));
  EXPECT_TRUE(release_wal_reserve(fd.get(), 8192));
  EXPECT_GE(wal_reserve_size(fd.get()), kMegabyte - (192 << 10));
  EXPECT_LE(wal_reserve_size(fd.get()), kMegabyte - 8192);
  EXPECT_TRUE(release_wal_reserve(fd.get(), 2 * kMegabyte));
  EXPECT_EQ(wal_reserve_size(fd.get()), 0u);
  EXPECT_FALSE(release_wal_reserve(fd.get(), 1));
  EXPECT_EQ(restore_wal_reserve(fd.get(), kMegabyte), static_cast<int64_t>(kMegabyte));
  std::filesystem::remove_all(dir);
}

}  // namespace
}  // namespace helium::vfs
