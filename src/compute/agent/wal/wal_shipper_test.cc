// Goal: exactly the complete records that PostgreSQL has written are shipped, once and in order. A sync returns only
// when the quorum has the WAL that the sync promises.
// Method: the tests write a fake pg_wal directory as PostgreSQL does. They write whole pages and rewrite the last page
// as it fills, with partial records after the flush target and garbage after the last page. The WAL that the proposer
// receives is compared with the original stream.

#include "compute/agent/wal/wal_shipper.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>

#include "common/io/durable_file.h"
#include "common/pg/constants.h"
#include "common/pg/wal/wal_build.h"
#include "common/pg/wal/wal_position.h"

namespace helium::agent {
namespace {

namespace fs = std::filesystem;

constexpr uint64_t kSystemId = 7111;
constexpr int kVersion = 15;

// A stream of records, and where each ends.
struct Stream {
  Lsn start;
  Bytes bytes;            // The WAL from `start` on.
  std::vector<Lsn> ends;  // The end LSN of each record, in ascending order.

  Lsn end() const { return start + bytes.size(); }
  Lsn last_end_at(Lsn limit) const {
    Lsn best = start;
    for (const Lsn end : ends)
      if (end <= limit) best = end;
    return best;
  }
};

Stream make_stream(Lsn start, const std::vector<size_t>& sizes, Lsn prev = Lsn(8)) {
  Stream stream{start, {}, {}};
  Lsn at = start;
  uint8_t fill = 1;
  for (const size_t size : sizes) {
    const Bytes data(size, std::byte{fill++});
    const Bytes record = pg::build_record(static_cast<uint8_t>(pg::Rmgr::kXlog), 0x20, 0, prev, data);
    prev = pg::wal_record_start_after(at);
    Lsn end;
    const Bytes laid = pg::lay_out_record(at, record, kSystemId, kVersion, &end);
    stream.bytes.insert(stream.bytes.end(), laid.begin(), laid.end());
    at = end;
    stream.ends.push_back(end);
  }
  return stream;
}

class WalShipperTest : public testing::Test {
 protected:
  WalShipperTest() {
    char name[] = "/tmp/helium-shipper-XXXXXX";
    dir_ = ::mkdtemp(name);
  }
  ~WalShipperTest() override { fs::remove_all(dir_); }

  void write_at(Lsn at, ByteView bytes) {
    while (!bytes.empty()) {
      const fs::path path = dir_ / pg::wal_segment_name(1, pg::wal_segment_number(at));
      const Result<Fd> file = open_file(path, O_CREAT | O_WRONLY);
      ASSERT_TRUE(file);
      ASSERT_EQ(::ftruncate(file->get(), pg::kWalSegmentSize), 0);
      const size_t take = std::min<size_t>(bytes.size(), pg::kWalSegmentSize - pg::wal_segment_offset(at));
      ASSERT_TRUE(pwrite_all(*file, bytes.first(take), pg::wal_segment_offset(at)));
      bytes = bytes.subspan(take);
      at = at + take;
    }
  }

  // Simulates PostgreSQL writing whole WAL pages that hold the stream up to `upto`, followed by zeros. `inserted` is
  // the insert position at the time of the write. It is after `upto` if other backends have reserved records that they
  // are still copying, and defaults to the end of the last complete record.
  void write_pages(const Stream& stream, Lsn upto) { write_pages(stream, upto, stream.last_end_at(upto)); }
  void write_pages(const Stream& stream, Lsn upto, Lsn inserted) {
    const Lsn written = page_end(upto);
    Bytes pages(stream.bytes.begin(), stream.bytes.begin() + static_cast<ptrdiff_t>(upto - stream.start));
    pages.resize(written - stream.start);
    write_at(stream.start, pages);
    written_ = {written_.seq + 1, std::max(written_.written_upto, written), inserted};
  }
  static Lsn page_end(Lsn lsn) {
    return Lsn((lsn.bytes() + pg::kWalPageSize - 1) / pg::kWalPageSize * pg::kWalPageSize);
  }

  WalShipper make_shipper(Lsn start) {
    return WalShipper(WalShipper::Options{
        .wal_dir = dir_,
        .start = start,
        .append =
            [this, start](Lsn at, ByteView bytes) {
              EXPECT_EQ(at, start + shipped_.size()) << "each append must start where the previous one ended";
              shipped_.insert(shipped_.end(), bytes.begin(), bytes.end());
            },
        .commit_lsn = [this] { return commit_lsn_; },
        .publish_flushed = [this](uint64_t seq) { flushed_ = seq; },
        .publish_unclear = [this](uint64_t seq) { unclear_ = seq; },
        .timeout = timeout_,
    });
  }

  void expect_shipped(const Stream& stream, Lsn upto) {
    ASSERT_EQ(stream.start + shipped_.size(), upto);
    EXPECT_TRUE(std::equal(shipped_.begin(), shipped_.end(), stream.bytes.begin()));
  }

  fs::path dir_;
  Bytes shipped_;
  Lsn commit_lsn_;
  uint64_t flushed_ = 0;
  uint64_t unclear_ = 0;
  std::chrono::milliseconds timeout_{30'000};
  WalShipper::Written written_;
};

// The start LSN and record sizes of a test stream. It starts in the middle of a WAL page, and one of its records spans
// several pages.
const Lsn kMidPage(0x1000000 + 3 * pg::kWalPageSize + 504);
const std::vector<size_t> kSizes = {1, 30, 300, 8100, 100, 7, 20000, 8, 8, 254, 255, 256, 4000, 3900, 60};

TEST_F(WalShipperTest, AtEveryCutExactlyTheWholeRecordsAreShipped) {
  const Stream stream = make_stream(kMidPage, kSizes);
  // One shipper sees the stream grow by 8 bytes at a time, so the last page is rewritten constantly.
  WalShipper shipper = make_shipper(stream.start);
  for (Lsn upto = stream.start; upto <= stream.end(); upto = upto + 8) {
    write_pages(stream, upto);
    ASSERT_TRUE(shipper.ship(written_)) << to_string(upto);
    ASSERT_EQ(shipper.shipped_lsn(), stream.last_end_at(upto)) << to_string(upto);
  }
  expect_shipped(stream, stream.end());
}

TEST_F(WalShipperTest, AFreshShipperReadsAllAtOnceWhateverTheCut) {
  const Stream stream = make_stream(kMidPage, kSizes);
  for (Lsn upto = stream.start; upto <= stream.end(); upto = upto + 1016) {
    shipped_.clear();
    written_ = {};
    fs::remove_all(dir_);
    fs::create_directory(dir_);
    write_pages(stream, upto);
    WalShipper shipper = make_shipper(stream.start);
    ASSERT_TRUE(shipper.ship(written_)) << to_string(upto);
    expect_shipped(stream, stream.last_end_at(upto));
  }
}

TEST_F(WalShipperTest, GarbageAfterTheLastWrittenPageIsNeverRead) {
  const Stream stream = make_stream(kMidPage, kSizes);
  const Stream older = make_stream(kMidPage, std::vector<size_t>(40, 777));  // Valid WAL at the same position.
  for (const Lsn upto : stream.ends) {
    shipped_.clear();
    written_ = {};
    write_at(older.start, older.bytes);  // The old content of a recycled segment.
    write_pages(stream, upto);
    WalShipper shipper = make_shipper(stream.start);
    ASSERT_TRUE(shipper.ship(written_));
    expect_shipped(stream, upto);
  }
}

TEST_F(WalShipperTest, ARecordThatRunsIntoTheNextSegmentIsShippedWhole) {
  const Lsn start(2 * pg::kWalSegmentSize - 5000);
  const Stream stream = make_stream(start, {1000, 9000, 50, 20000});
  WalShipper shipper = make_shipper(start);
  for (Lsn upto = start; upto <= stream.end(); upto = upto + 8) {
    write_pages(stream, upto);
    ASSERT_TRUE(shipper.ship(written_)) << to_string(upto);
    ASSERT_EQ(shipper.shipped_lsn(), stream.last_end_at(upto)) << to_string(upto);
  }
  expect_shipped(stream, stream.end());
}

TEST_F(WalShipperTest, ASwitchShipsTheRemainderOfItsSegment) {
  const Lsn start(0x1000000 + 5 * pg::kWalPageSize + 80);
  Stream stream = make_stream(start, {100});
  Lsn switch_end;
  const Lsn switch_start = pg::wal_record_start_after(stream.end());
  const Bytes record =
      pg::build_record(static_cast<uint8_t>(pg::Rmgr::kXlog), 0x40, 0, pg::wal_record_start_after(start), {});
  const Bytes laid = pg::lay_out_record(stream.end(), record, kSystemId, kVersion, &switch_end);
  stream.bytes.insert(stream.bytes.end(), laid.begin(), laid.end());
  const Lsn segment_end(0x2000000);
  stream.bytes.resize(segment_end - start);  // Zeros fill the segment after the XLOG_SWITCH record.
  stream.ends.push_back(segment_end);

  WalShipper shipper = make_shipper(start);
  write_pages(stream, switch_end);
  ASSERT_TRUE(shipper.ship(written_));
  EXPECT_EQ(shipper.shipped_lsn(), stream.ends[0]) << "the zeros after the switch are not written yet";
  write_pages(stream, segment_end);
  ASSERT_TRUE(shipper.ship(written_));
  expect_shipped(stream, segment_end);

  const Stream next = make_stream(segment_end, {10, 9000}, switch_start);
  write_at(next.start, next.bytes);
  ASSERT_TRUE(shipper.ship({written_.seq + 1, page_end(next.end()), next.end()}));
  EXPECT_EQ(shipper.shipped_lsn(), next.end());
}

TEST_F(WalShipperTest, ALongRecordIsReadOnceWhenItIsThere) {
  const Stream stream = make_stream(kMidPage, {20, 40 * 1024 * 1024, 20});
  WalShipper shipper = make_shipper(stream.start);
  for (const uint64_t part : {uint64_t{1} << 20, uint64_t{17} << 20, uint64_t{39} << 20}) {
    write_pages(stream, Lsn((stream.start.bytes() + part) / 8 * 8));
    ASSERT_TRUE(shipper.ship(written_));
    EXPECT_EQ(shipper.shipped_lsn(), stream.ends[0]);
  }
  write_pages(stream, stream.end());
  ASSERT_TRUE(shipper.ship(written_));
  expect_shipped(stream, stream.end());
}

TEST_F(WalShipperTest, ASyncReturnsWhenTheQuorumHasTheRecordsOfItsWrite) {
  const Stream stream = make_stream(kMidPage, {100, 100, 100});
  commit_lsn_ = stream.start;
  WalShipper shipper = make_shipper(stream.start);
  write_pages(stream, stream.ends[0]);  // Write number 1.
  ASSERT_TRUE(shipper.ship(written_));
  write_pages(stream, Lsn(stream.ends[1].bytes() + 16));  // Write number 2 ends inside the third record.
  ASSERT_TRUE(shipper.ship(written_));
  EXPECT_EQ(flushed_, 0u);
  shipper.on_commit(Lsn(stream.ends[0].bytes() - 8));
  EXPECT_EQ(flushed_, 0u);
  shipper.on_commit(stream.ends[0]);
  EXPECT_EQ(flushed_, 1u);
  shipper.on_commit(stream.ends[1]);
  EXPECT_EQ(flushed_, 2u) << "the sync must not wait for the incomplete third record";
}

TEST_F(WalShipperTest, AWriteThatCompletesNothingNewIsSafeAtOnce) {
  const Stream stream = make_stream(kMidPage, {100, 100});
  WalShipper shipper = make_shipper(stream.start);
  write_pages(stream, stream.ends[0]);
  ASSERT_TRUE(shipper.ship(written_));
  commit_lsn_ = stream.ends[0];
  write_pages(stream, Lsn(stream.ends[0].bytes() + 8));
  ASSERT_TRUE(shipper.ship(written_));
  EXPECT_EQ(flushed_, 2u);
}

TEST_F(WalShipperTest, DamageFarFromTheLastPageIsAnErrorAndNotAWait) {
  const Stream stream = make_stream(kMidPage, {100, 9000, 9000, 9000, 9000});
  write_pages(stream, stream.end());
  const std::byte wrong{0xEE};
  write_at(Lsn(stream.ends[0].bytes() + 200), ByteView(&wrong, 1));
  WalShipper shipper = make_shipper(stream.start);
  const Status shipped = shipper.ship(written_);
  ASSERT_FALSE(shipped);
  EXPECT_EQ(shipped.error().code, ErrorCode::kCorrupt);
  expect_shipped(stream, stream.ends[0]);
}

// If any byte is damaged in a record that the following sync may have to make durable, that sync does not return.
TEST_F(WalShipperTest, ADamagedRecordOfTheLastPageIsNeverAcknowledged) {
  const Stream stream = make_stream(kMidPage, {100, 300, 50});
  commit_lsn_ = stream.end();
  for (Lsn at = stream.ends[0]; at < stream.end(); at = at + 1) {
    shipped_.clear();
    written_ = {};
    flushed_ = unclear_ = 0;
    write_pages(stream, stream.end());
    const std::byte wrong{stream.bytes[at - stream.start] ^ std::byte{0x10}};
    write_at(at, ByteView(&wrong, 1));
    WalShipper shipper = make_shipper(stream.start);
    ASSERT_TRUE(shipper.ship(written_));
    if (shipper.shipped_lsn() == stream.end()) {
      ASSERT_EQ(flushed_, 1u);  // The damaged byte was padding, which belongs to no record.
      continue;
    }
    EXPECT_EQ(unclear_, 1u) << "byte " << (at - stream.ends[0]);
    EXPECT_EQ(flushed_, 0u) << "byte " << (at - stream.ends[0]);
  }
}

TEST_F(WalShipperTest, ALostRecordOfTheLastPageIsNeverAcknowledged) {
  const Stream stream = make_stream(kMidPage, {100, 300, 50});
  commit_lsn_ = stream.end();
  for (const Lsn lost : {stream.ends[0], stream.ends[1]}) {
    shipped_.clear();
    written_ = {};
    flushed_ = unclear_ = 0;
    write_pages(stream, stream.end());
    write_at(lost, Bytes(stream.end() - lost));
    WalShipper shipper = make_shipper(stream.start);
    ASSERT_TRUE(shipper.ship(written_));
    EXPECT_EQ(unclear_, 1u);
    EXPECT_EQ(flushed_, 0u);
  }
}

TEST_F(WalShipperTest, AHalfCopiedRecordIsAcknowledgedWhenItsPageWasWrittenAgain) {
  const Stream stream = make_stream(kMidPage, {100, 300, 50});
  commit_lsn_ = stream.end();
  WalShipper shipper = make_shipper(stream.start);
  // `copied` is how many bytes of the second record PostgreSQL had copied into the page when it wrote the page.
  for (uint64_t copied = 0; copied < 300; copied += 8) {
    write_pages(stream, stream.ends[0] + copied, stream.ends[1]);
    ASSERT_TRUE(shipper.ship(written_));
    EXPECT_EQ(unclear_, written_.seq);
    EXPECT_EQ(flushed_, 0u);
  }
  // The partly copied third record starts at the write's insert position, so the sync need not wait for it.
  write_pages(stream, stream.ends[1] + 24, stream.ends[1]);
  ASSERT_TRUE(shipper.ship(written_));
  EXPECT_EQ(flushed_, written_.seq);
  EXPECT_EQ(shipper.shipped_lsn(), stream.ends[1]);
}

TEST_F(WalShipperTest, AnUnfinishedRecordDelaysNoSyncUnlessItsHeaderIsWrong) {
  const Stream stream = make_stream(kMidPage, {100, 9000, 50});
  commit_lsn_ = stream.end();
  const Lsn first_page_end = page_end(stream.ends[0]);
  {
    WalShipper shipper = make_shipper(stream.start);
    write_pages(stream, first_page_end, stream.end());
    ASSERT_TRUE(shipper.ship(written_));
    EXPECT_EQ(flushed_, 1u);
    EXPECT_EQ(shipper.shipped_lsn(), stream.ends[0]);
  }
  // Damage one byte of the second record's header at a time. The offsets lie in the fields xl_tot_len and xl_prev.
  for (const uint64_t at : {0u, 2u, 3u, 8u, 13u}) {
    shipped_.clear();
    written_ = {};
    flushed_ = unclear_ = 0;
    write_pages(stream, first_page_end, stream.end());
    const std::byte wrong{stream.bytes[stream.ends[0] - stream.start + at] ^ std::byte{0x80}};
    write_at(stream.ends[0] + at, ByteView(&wrong, 1));
    WalShipper shipper = make_shipper(stream.start);
    ASSERT_TRUE(shipper.ship(written_));
    EXPECT_EQ(unclear_, 1u) << at;
    EXPECT_EQ(flushed_, 0u) << at;
  }
}

TEST_F(WalShipperTest, ARecordThatStaysUnclearIsDamage) {
  timeout_ = std::chrono::milliseconds(0);
  const Stream stream = make_stream(kMidPage, {100, 300});
  commit_lsn_ = stream.end();
  write_pages(stream, stream.end());
  const std::byte wrong{0xEE};
  write_at(stream.ends[0] + 200, ByteView(&wrong, 1));
  WalShipper shipper = make_shipper(stream.start);
  Status shipped;
  for (int round = 0; round < 1000 && shipped; ++round) {
    shipped = shipper.ship(written_);
    ++written_.seq;
  }
  ASSERT_FALSE(shipped);
  EXPECT_EQ(shipped.error().code, ErrorCode::kCorrupt);
  EXPECT_EQ(flushed_, 0u);
}

TEST(RecordEnd, CountsThePageHeadersThatTheLayoutHas) {
  for (const size_t size : {1u, 100u, 8100u, 8168u, 8192u, 20000u, 17u * 1024 * 1024}) {
    for (uint64_t offset = 24; offset < pg::kWalPageSize; offset += 408) {
      const Lsn start(pg::kWalSegmentSize - 2 * pg::kWalPageSize + offset);
      const Bytes record = pg::build_record(0, 0x20, 0, Lsn(8), Bytes(size));
      Lsn end;
      pg::lay_out_record(start, record, kSystemId, kVersion, &end);
      ASSERT_EQ(pg::record_end_of(start, static_cast<uint32_t>(record.size())), end) << to_string(start) << " " << size;
    }
  }
}

}  // namespace
}  // namespace helium::agent
