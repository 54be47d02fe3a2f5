// Tests WalStorage: recovery after a crash at any position, truncation, segment handling and damage.

#include "safekeeper/wal/wal_storage.h"

#include <gtest/gtest.h>

#include <sys/stat.h>

#include <fstream>
#include <random>

#include "common/io/durable_file.h"
#include "safekeeper/test_support.h"

namespace helium::safekeeper {
namespace {

using test::kStart;
using test::WalGenerator;

std::unique_ptr<WalStorage> open(const test::TempDir& dir, Lsn verify = kStart, Lsn flushed = kStart) {
  auto storage = WalStorage::open(real_disk(), dir.path(), {verify, flushed});
  EXPECT_TRUE(storage.has_value()) << storage.error().message;
  return storage ? std::move(*storage) : nullptr;
}
void create(const test::TempDir& dir, Lsn start = kStart) {
  ASSERT_TRUE(WalStorage::create(*real_disk(), dir.path(), start, test::kSystemId, test::kPgVersion).has_value());
}
Bytes segment(const test::TempDir& dir, uint64_t segno) { return *read_file(segment_path(dir.path(), segno)); }
void patch(const test::TempDir& dir, Lsn at, ByteView bytes) {
  const auto file = open_file(segment_path(dir.path(), pg::wal_segment_number(at)), O_RDWR);
  ASSERT_TRUE(pwrite_all(*file, bytes, pg::wal_segment_offset(at)));
}

TEST(WalStorage, FindsTheLastCompleteRecordWhereverTheWritingStopped) {
  WalGenerator maker(kStart);
  std::vector<Lsn> ends{kStart};
  Bytes wal;
  for (const size_t size : {10, 300, 9000, 1, 20000}) {
    const Bytes record = maker.record(size);
    wal.insert(wal.end(), record.begin(), record.end());
    ends.push_back(maker.end());
  }
  std::mt19937 random(7);
  for (int round = 0; round < 30; ++round) {
    const size_t cut = round == 0 ? wal.size() : random() % wal.size();
    test::TempDir dir;
    create(dir);
    {
      auto storage = open(dir);
      ASSERT_TRUE(storage->write(ByteView(wal).first(cut)));
      storage->sync();
    }
    const Lsn expected = *std::prev(std::upper_bound(ends.begin(), ends.end(), kStart + cut));
    auto storage = open(dir);
    EXPECT_EQ(storage->record_end(), expected) << "cut at " << cut;
    EXPECT_EQ(storage->end_of_bytes(), expected);
    // Writing can continue from the end of the last complete record that recovery found.
    ASSERT_TRUE(storage->write(ByteView(wal).subspan(expected - kStart)));
    EXPECT_EQ(storage->record_end(), maker.end());
  }
}

TEST(WalStorage, WalOfAnotherVersionIsRefusedAtItsFirstPage) {
  WalGenerator maker(kStart);
  const Bytes wal = maker.record(20000);
  for (const int wanted : {15, 17}) {
    test::TempDir dir;
    create(dir);
    auto storage = WalStorage::open(
        real_disk(), dir.path(), {.verify_lsn = kStart, .flushed_lsn = kStart, .is_exact = true, .pg_version = wanted});
    ASSERT_TRUE(storage.has_value());
    const Status written = (*storage)->write(wal);
    if (wanted == test::kPgVersion) {
      EXPECT_TRUE(written.has_value());
      continue;
    }
    ASSERT_FALSE(written.has_value());
    EXPECT_NE(written.error().message.find("is from PostgreSQL 15, expected PostgreSQL 17"), std::string::npos)
        << written.error().message;
    EXPECT_EQ((*storage)->record_end(), kStart) << "rejected WAL must not advance the end of the log";
  }
}

// Wraps the real disk and counts the syncs of opened files.
class CountingDisk : public Disk {
 public:
  int syncs = 0;

  Result<std::unique_ptr<WritableFile>> create_file(const std::filesystem::path& path) override {
    return disk_->create_file(path);
  }
  Status rename(const std::filesystem::path& from, const std::filesystem::path& to) override {
    return disk_->rename(from, to);
  }
  Status remove_file(const std::filesystem::path& path) override { return disk_->remove_file(path); }
  Status make_dir(const std::filesystem::path& path) override { return disk_->make_dir(path); }
  Status sync_dir(const std::filesystem::path& path) override { return disk_->sync_dir(path); }
  Result<std::unique_ptr<OpenFile>> open_file(const std::filesystem::path& path, Access access) override {
    HELIUM_ASSIGN(auto file, disk_->open_file(path, access));
    return std::make_unique<File>(std::move(file), *this);
  }

 private:
  class File : public OpenFile {
   public:
    File(std::unique_ptr<OpenFile> file, CountingDisk& disk) : file_(std::move(file)), disk_(disk) {}
    Status read_at(uint64_t offset, MutableByteView to) const override { return file_->read_at(offset, to); }
    Status write_at(uint64_t offset, ByteView bytes) override { return file_->write_at(offset, bytes); }
    void sync() override {
      file_->sync();
      ++disk_.syncs;
    }

   private:
    const std::unique_ptr<OpenFile> file_;
    CountingDisk& disk_;
  };
  const std::shared_ptr<Disk> disk_ = real_disk();
};

// A process killed between a write and its sync leaves WAL in the page cache. The next process reads that WAL and
// reports it as flushed in votes and replies, so it must survive a later power failure.
TEST(WalStorage, RecoverySyncsWalFoundAfterFlushedLsn) {
  test::TempDir dir;
  create(dir);
  WalGenerator maker(kStart);
  const auto disk = std::make_shared<CountingDisk>();
  {
    auto storage = open(dir);
    // This WAL spans two segments. Moving on to the second segment syncs the first.
    ASSERT_TRUE(storage->write(maker.records(20'000'000, 1'000'000)));
  }
  auto storage = WalStorage::open(disk, dir.path(), {kStart, kStart});
  ASSERT_TRUE(storage.has_value());
  EXPECT_EQ((*storage)->record_end(), maker.end());
  EXPECT_EQ(disk->syncs, 2);
  disk->syncs = 0;
  storage = WalStorage::open(disk, dir.path(), {kStart, maker.end()});
  ASSERT_TRUE(storage.has_value());
  EXPECT_EQ(disk->syncs, 0) << "WAL below the stored flushed LSN must not be synced again";
}

// A second batch is written while the first is synced. Only the first counts as durable afterwards.
TEST(WalStorage, ConcurrentSyncCoversEarlierWritesAndIsVoidAfterATruncation) {
  test::TempDir dir;
  create(dir);
  WalGenerator maker(kStart);
  auto storage = open(dir);
  ASSERT_TRUE(storage->write(maker.records(1000, 100)));
  const Lsn first = maker.end();
  const auto pending = storage->begin_sync();
  ASSERT_TRUE(storage->write(maker.records(5000, 100)));
  const uint64_t behind = maker.end() - first;
  storage->run_sync(pending);
  EXPECT_EQ(storage->finish_sync(pending), first);
  EXPECT_EQ(storage->unsynced_bytes(), behind);
  EXPECT_EQ(storage->record_end(), maker.end());

  const auto outrun = storage->begin_sync();
  ASSERT_TRUE(storage->truncate(first));
  storage->run_sync(outrun);
  EXPECT_EQ(storage->finish_sync(outrun), std::nullopt);
  EXPECT_EQ(storage->begin_sync().segment, nullptr);
}

TEST(WalStorage, TruncationLeavesZerosUpToTheEndOfAllThatWasWrittenAlsoInLaterSegments) {
  for (const bool reopened : {false, true}) {
    test::TempDir dir;
    create(dir);
    WalGenerator maker(kStart);
    auto storage = open(dir);
    ASSERT_TRUE(storage->write(maker.records(1000, 100)));
    const Lsn fork = maker.end();
    WalGenerator old = maker.fork('o');
    const Bytes tail = old.records(33 * 1024 * 1024, 1'000'000);
    for (size_t at = 0; at < tail.size(); at += 1 << 20) {
      ASSERT_TRUE(storage->write(ByteView(tail).subspan(at, std::min<size_t>(1 << 20, tail.size() - at))));
      storage->sync();
    }
    if (reopened) storage = open(dir);
    ASSERT_TRUE(storage->truncate(fork));
    EXPECT_EQ(storage->record_end(), fork);
    const Bytes first = segment(dir, 1);
    const std::string_view behind = as_text(first).substr(pg::wal_segment_offset(fork));
    EXPECT_TRUE(behind == std::string(behind.size(), '\0'));
    EXPECT_FALSE(std::filesystem::exists(segment_path(dir.path(), 2)));
    EXPECT_FALSE(std::filesystem::exists(segment_path(dir.path(), 3)));
    // Overwrite the first truncated record with a new one of the same length. Recovery must end after the new record,
    // and not continue into the old records that used to follow.
    WalGenerator fresh = maker.fork('n');
    ASSERT_TRUE(storage->write(fresh.record(1'000'000)));
    storage->sync();
    storage.reset();
    EXPECT_EQ(open(dir)->record_end(), fresh.end());
  }
}

TEST(WalStorage, DamageInSyncedWalIsReportedWithSegmentAndOffset) {
  test::TempDir dir;
  create(dir);
  WalGenerator maker(kStart);
  auto storage = open(dir);
  ASSERT_TRUE(storage->write(maker.records(100'000, 100)));
  const Lsn broken = maker.end();
  ASSERT_TRUE(storage->write(maker.records(100'000, 100)));
  storage->sync();
  storage.reset();
  patch(dir, broken + 40, as_bytes("damage"));
  const auto opened = WalStorage::open(real_disk(), dir.path(), {kStart, maker.end()});
  ASSERT_FALSE(opened.has_value());
  EXPECT_EQ(opened.error().code, ErrorCode::kCorrupt);
  EXPECT_NE(opened.error().message.find(
                fmt::format("segment 000000010000000000000001 offset {}", pg::wal_segment_offset(broken))),
            std::string::npos)
      << opened.error().message;
  // If the damaged record is not known to have been synced, recovery treats it as a torn write and ends the WAL there.
  EXPECT_EQ(open(dir, kStart, broken)->record_end(), broken);
}

TEST(WalStorage, DamageIsFoundWithoutAHintIfMoreThanABatchFollows) {
  test::TempDir dir;
  create(dir);
  WalGenerator maker(kStart);
  auto storage = open(dir);
  ASSERT_TRUE(storage->write(maker.records(1000, 100)));
  const Lsn broken = maker.end();
  for (int i = 0; i < 6; ++i) {
    ASSERT_TRUE(storage->write(maker.records(1 << 20, 5000)));
    storage->sync();
  }
  storage.reset();
  patch(dir, broken + 40, as_bytes("damage"));
  EXPECT_EQ(WalStorage::open(real_disk(), dir.path(), {kStart, kStart}).error().code, ErrorCode::kCorrupt);
}

TEST(WalStorage, ALongTornRecordIsNoDamage) {
  test::TempDir dir;
  create(dir);
  WalGenerator maker(kStart);
  auto storage = open(dir);
  ASSERT_TRUE(storage->write(maker.record(10)));
  const Lsn before = maker.end();
  const Bytes huge = maker.record(12 << 20);
  for (size_t at = 0; at + (1 << 20) < huge.size(); at += 1 << 20) {
    ASSERT_TRUE(storage->write(ByteView(huge).subspan(at, 1 << 20)));
    storage->sync();
  }
  storage.reset();
  EXPECT_EQ(open(dir)->record_end(), before);
}

TEST(WalStorage, RecoveryMayBeginNearTheLastSegment) {
  test::TempDir dir;
  create(dir);
  WalGenerator maker(kStart);
  auto storage = open(dir);
  const Bytes wal = maker.records(20 * 1024 * 1024, 100'000);
  for (size_t at = 0; at < wal.size(); at += 1 << 20) {
    ASSERT_TRUE(storage->write(ByteView(wal).subspan(at, std::min<size_t>(1 << 20, wal.size() - at))));
    storage->sync();
  }
  const Lsn verify = storage->verify_lsn();
  EXPECT_EQ(pg::wal_segment_number(verify), 2u);
  storage.reset();
  EXPECT_EQ(open(dir, verify, maker.end())->record_end(), maker.end());
}

TEST(WalStorage, InvalidWalIsRefusedAndDropped) {
  test::TempDir dir;
  create(dir);
  WalGenerator maker(kStart);
  auto storage = open(dir);
  ASSERT_TRUE(storage->write(maker.record(100)));
  const Lsn end = maker.end();
  EXPECT_EQ(storage->write(Bytes(500, std::byte{0x77})).error().code, ErrorCode::kCorrupt);
  EXPECT_EQ(storage->record_end(), end);
  EXPECT_EQ(storage->end_of_bytes(), end);
  ASSERT_TRUE(storage->write(maker.record(100)));
  EXPECT_EQ(storage->record_end(), maker.end());
}

TEST(WalStorage, TimelineCanStartAtEveryPageOffset) {
  for (const uint64_t at : {0x1000000u + 40u, 0x1002000u, 0x1002018u, 0x1003ff8u, 0x2000000u, 0x1ffe000u}) {
    test::TempDir dir;
    create(dir, Lsn(at));
    WalGenerator maker{Lsn(at)};
    {
      auto storage = open(dir, Lsn(at), Lsn(at));
      EXPECT_EQ(storage->record_end(), Lsn(at));
      ASSERT_TRUE(storage->truncate(Lsn(at)));
      ASSERT_TRUE(storage->write(maker.records(20000, 50)));
      storage->sync();
    }
    EXPECT_EQ(open(dir, Lsn(at), Lsn(at))->record_end(), maker.end()) << to_string(Lsn(at));
  }
}

// Method: the next segment's temporary name is a symlink to /dev/full until the first attempt removes it.
TEST(WalStorage, WritingResumesAfterAFullDiskHasFreeSpace) {
  test::TempDir dir;
  create(dir);
  WalGenerator maker(kStart);
  auto storage = open(dir);
  std::filesystem::create_symlink("/dev/full", segment_path(dir.path(), 2).string() + ".tmp");
  Status written;
  Lsn before;
  Bytes record;
  while (written) {
    before = maker.end();
    record = maker.record(500'000);
    written = storage->write(record);
    storage->sync();
  }
  EXPECT_EQ(written.error().code, ErrorCode::kNoSpace) << written.error().message;
  EXPECT_NE(written.error().message.find("000000010000000000000002"), std::string::npos) << written.error().message;
  EXPECT_EQ(storage->record_end(), before);
  EXPECT_EQ(storage->end_of_bytes(), before);
  ASSERT_TRUE(storage->write(record));
  EXPECT_EQ(storage->record_end(), maker.end());
  storage->sync();
  storage.reset();
  EXPECT_EQ(open(dir)->record_end(), maker.end());
}

class SmallDisk : public Disk {
 public:
  uint64_t free = 1u << 30;
  uint64_t free_bytes(const std::filesystem::path&) override { return free; }

  Result<std::unique_ptr<WritableFile>> create_file(const std::filesystem::path& path) override {
    return real_->create_file(path);
  }
  Status rename(const std::filesystem::path& from, const std::filesystem::path& to) override {
    return real_->rename(from, to);
  }
  Status remove_file(const std::filesystem::path& path) override { return real_->remove_file(path); }
  Status make_dir(const std::filesystem::path& path) override { return real_->make_dir(path); }
  Status sync_dir(const std::filesystem::path& path) override { return real_->sync_dir(path); }

 private:
  const std::shared_ptr<Disk> real_ = real_disk();
};

// Without a reserve of free space, WAL could fill the disk completely. Then no control file could be written, and no
// old WAL removed.
TEST(WalStorage, WalLeavesFreeSpaceForControlFiles) {
  test::TempDir dir;
  create(dir);
  const auto disk = std::make_shared<SmallDisk>();
  auto storage = std::move(*WalStorage::open(disk, dir.path(), {kStart, kStart}));
  WalGenerator maker(kStart);
  ASSERT_TRUE(storage->write(maker.record(500)));
  disk->free = pg::kWalSegmentSize - 1;
  ASSERT_TRUE(storage->write(maker.record(500)))
      << "a write into an allocated segment must succeed on a nearly full disk";
  storage->sync();
  const Lsn before = maker.end();
  const Bytes record = maker.record(200'000);
  const Status refused = storage->write(record);
  ASSERT_FALSE(refused.has_value());
  EXPECT_EQ(refused.error().code, ErrorCode::kNoSpace) << refused.error().message;
  EXPECT_EQ(storage->end_of_bytes(), before);
  EXPECT_TRUE(storage->truncate(before)) << "truncation for a vote must succeed, because it needs no disk space";
  disk->free = pg::kWalSegmentSize;
  ASSERT_TRUE(storage->write(record));
  storage->sync();
  storage.reset();
  EXPECT_EQ(open(dir)->record_end(), maker.end());
}

uint64_t bytes_on_disk(const std::filesystem::path& dir) {
  uint64_t blocks = 0;
  for (const auto& file : std::filesystem::directory_iterator(dir)) {
    struct stat info{};
    EXPECT_EQ(stat(file.path().c_str(), &info), 0);
    EXPECT_EQ(info.st_size, pg::kWalSegmentSize);
    blocks += static_cast<uint64_t>(info.st_blocks);
  }
  return 512 * blocks;
}

// A branch's WAL can start at any offset in a segment. Some of the tested offsets are so close to the end of the
// segment that the WAL continues in the next one.
TEST(WalStorage, SevenBranchesWithAFewKilobytesTakeLittleOfTheDisk) {
  uint64_t all = 0;
  for (const uint64_t begin : {0x28ull, 0x1000ull, 0x7ff000ull, 0x900000ull, 0xf00000ull, 0xffe000ull, 0xffff00ull}) {
    test::TempDir dir;
    const Lsn start(pg::kWalSegmentSize + begin);
    create(dir, start);
    auto storage = open(dir, start, start);
    WalGenerator maker(start);
    for (int i = 0; i < 10; ++i) {
      ASSERT_TRUE(storage->write(maker.record(500)));
      storage->sync();
      EXPECT_FALSE(storage->should_prepare_next_segment());
    }
    EXPECT_LT(bytes_on_disk(dir.path()), 256u * 1024) << to_string(start);
    all += bytes_on_disk(dir.path());
    storage.reset();
    EXPECT_EQ(open(dir, start, start)->record_end(), maker.end()) << to_string(start);
  }
  EXPECT_LT(all, 1024u * 1024);
}

TEST(WalStorage, TailScanSkipsHolesAndFindsDataBetweenThem) {
  const auto bytes_read = [] {
    std::string name;
    uint64_t bytes = 0;
    std::ifstream("/proc/thread-self/io") >> name >> bytes;
    return bytes;
  };
  test::TempDir dir;
  create(dir);
  auto storage = open(dir);
  const uint64_t before = bytes_read();
  ASSERT_TRUE(storage->erase_tail());
  EXPECT_LT(bytes_read() - before, 4u << 20);

  const Bytes clean = segment(dir, 1);
  const auto file = real_disk()->open_file(segment_path(dir.path(), 1), Disk::Access::kReadWrite).value();
  for (const uint64_t offset : {5u << 20, 13u << 20}) ASSERT_TRUE(file->write_at(offset + 100, as_bytes("not synced")));
  ASSERT_TRUE(open(dir)->erase_tail());
  EXPECT_TRUE(as_text(segment(dir, 1)) == as_text(clean));
}

TEST(WalStorage, ABulkLoadWritesNoZerosAheadOfItself) {
  test::TempDir dir;
  create(dir);
  WalGenerator maker(kStart);
  auto storage = open(dir);
  for (int i = 0; i < 9; ++i) {
    ASSERT_TRUE(storage->write(maker.records(1 << 20, 5000)));
    storage->sync();
  }
  EXPECT_FALSE(storage->should_prepare_next_segment());
  for (int i = 0; i < 20; ++i) {
    ASSERT_TRUE(storage->write(maker.record(100)));
    storage->sync();
  }
  EXPECT_TRUE(storage->should_prepare_next_segment())
      << "segment preallocation must resume when commits are small again";
}

TEST(WalStorage, TheNextSegmentIsPreparedOnceHalfOfOneIsWritten) {
  test::TempDir dir;
  create(dir);
  WalGenerator maker(kStart);
  auto storage = open(dir);
  ASSERT_TRUE(storage->write(maker.record(100)));
  EXPECT_FALSE(storage->should_prepare_next_segment());
  for (int i = 0; i < 9; ++i) ASSERT_TRUE(storage->write(maker.records(1 << 20, 5000)));
  EXPECT_TRUE(storage->should_prepare_next_segment());
  EXPECT_FALSE(storage->should_prepare_next_segment()) << "preallocation must be requested only once per segment";
  ASSERT_TRUE(storage->prepare_next_segment());
  EXPECT_GE(bytes_on_disk(dir.path()), pg::kWalSegmentSize + (9u << 20))
      << "the prepared segment must be fully allocated";
}

}  // namespace
}  // namespace helium::safekeeper
