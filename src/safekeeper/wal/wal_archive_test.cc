#include "safekeeper/wal/wal_archive.h"

#include <gtest/gtest.h>

#include "safekeeper/test_support.h"
#include "common/object_store/memory_store.h"

namespace helium::safekeeper {
namespace {

using test::kStart;
using test::WalGenerator;

constexpr uint64_t kArchiveSegment = pg::kWalSegmentSize;

class Archive : public ::testing::Test {
 protected:
  Bytes segment(uint8_t filler) const { return Bytes(kArchiveSegment, static_cast<std::byte>(filler)); }
  Status put(uint64_t segno, ByteView wal) { return archive_.put_segment(segno, compress_segment(segno, segno, wal)); }
  std::string key(std::string_view name) const {
    return fmt::format("wal/{}/{}/{}", to_string(id_.tenant), to_string(id_.timeline), name);
  }
  const TenantTimelineId id_{random_id<TenantId>(), random_id<TimelineId>()};
  const std::shared_ptr<MemoryStore> store_ = std::make_shared<MemoryStore>();
  WalArchive archive_{store_, id_};
};

TEST_F(Archive, SegmentsAreReadBackAcrossBoundaries) {
  ASSERT_TRUE(put(2, segment('b')));
  ASSERT_TRUE(put(3, segment('c')));
  Bytes bytes(20);
  ASSERT_TRUE(archive_.read(Lsn(3 * kArchiveSegment - 10), bytes));
  EXPECT_EQ(as_text(bytes), "bbbbbbbbbbcccccccccc");
  EXPECT_EQ(archive_.read(Lsn(4 * kArchiveSegment - 10), bytes).error().code, ErrorCode::kLsnTooOld);
  EXPECT_TRUE(store_->size(key("000000010000000000000003")));
}

// Two safekeepers may upload the same segment. An upload with different bytes is refused and the object stays.
TEST_F(Archive, RepeatedUploadSucceedsOnlyWithTheSameBytes) {
  ASSERT_TRUE(put(2, segment('b')));
  EXPECT_TRUE(archive_.put_segment(2, compress_segment(2, 1, segment('b')))) << "only the header differs";
  Bytes other = segment('b');
  other[12345] = std::byte{'x'};
  const Status refused = put(2, other);
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, ErrorCode::kCorrupt);
  EXPECT_NE(refused.error().message.find("12345"), std::string::npos) << refused.error().message;
  EXPECT_EQ(*store_->get(key("000000010000000000000002")), compress_segment(2, 2, segment('b')));
}

// The names are spelled out because they are part of the storage format.
TEST_F(Archive, HighestHorizonDistinguishesExpiredFromLostWal) {
  for (const char* name : {"horizon/0000000003000A28_12", "horizon/0000000002000000_9"}) {
    ASSERT_TRUE(store_->put(key(name), {}, PutMode::kIfAbsent));
  }
  EXPECT_EQ(*archive_.horizon(), (WalHorizon{Lsn(0x3000A28), 12}));
  Bytes bytes(20);
  EXPECT_TRUE(archive_.read(Lsn(2 * kArchiveSegment), bytes).error().message.contains("before 0/3000000 has expired"));
  EXPECT_FALSE(archive_.read(Lsn(3 * kArchiveSegment), bytes).error().message.contains("expired"));
  ASSERT_TRUE(store_->put(key("horizon/0000000004000000_12x"), {}, PutMode::kIfAbsent));
  EXPECT_EQ(archive_.horizon().error().code, ErrorCode::kCorrupt);
}

TEST_F(Archive, FindsTheEndOfContiguousSegments) {
  const auto end = [&](uint64_t from) { return *archive_.end_of_segments(Lsn(from * kArchiveSegment)); };
  EXPECT_EQ(end(2), Lsn(2 * kArchiveSegment));
  for (const uint64_t segno : {2, 3, 5, 255, 256, 257}) ASSERT_TRUE(put(segno, segment('x')));
  EXPECT_EQ(end(2), Lsn(4 * kArchiveSegment));
  EXPECT_EQ(end(255), Lsn(258 * kArchiveSegment));
  ASSERT_TRUE(store_->put(key("000000010000000000000004"), as_bytes("short"), PutMode::kReplace));
  EXPECT_EQ(end(2), Lsn(4 * kArchiveSegment)) << "an incomplete segment does not count";
  EXPECT_FALSE(*archive_.has_segment(4));
  EXPECT_TRUE(*archive_.has_segment(5));
  EXPECT_FALSE(*archive_.has_segment(6));
}

TEST(PartialNames, RoundTripAndEveryDamagedName) {
  const PartialSegmentName name{.segno = 3,
                                .log_term = 12,
                                .flush_lsn = Lsn(0x3A1B2C8),
                                .commit_lsn = Lsn(0x3A1B200),
                                .crc = 0x5F3A0C11,
                                .safekeeper_id = 2};
  const std::string text = to_string(name);
  EXPECT_EQ(text, "000000010000000000000003_12_0000000003A1B2C8_0000000003A1B200_5F3A0C11_sk2.partial");
  EXPECT_EQ(*parse_partial_name(text), name);
  for (size_t size = 0; size < text.size(); ++size) EXPECT_FALSE(parse_partial_name(text.substr(0, size)));
  for (size_t i = 0; i < text.size(); ++i) {
    std::string damaged = text;
    damaged[i] = '!';
    EXPECT_FALSE(parse_partial_name(damaged)) << damaged;
  }
  EXPECT_FALSE(parse_partial_name("000000010000000000000004" + text.substr(24)))
      << "a name whose flush_lsn is in another segment must be rejected";
}

// Goal: damage anywhere in a segment is detected before the upload, including in a record that spans two segments.
// Method: flip bits at many positions in two segments of real WAL, and check the segments in order, whole and in parts.
TEST(SegmentChecks, DamageIsFoundAnywhere) {
  WalGenerator maker(kStart);
  const uint64_t first = pg::wal_segment_number(kStart);
  const std::vector<Bytes> made = pg::build_sparse_segments(kStart, {}, test::kSystemId, test::kPgVersion);
  Bytes wal = made.at(0);
  const Bytes records = maker.records(2 * kArchiveSegment, 50'000);
  const uint64_t offset = pg::wal_segment_offset(kStart);
  wal.resize(3 * kArchiveSegment);
  std::ranges::copy(ByteView(records).first(2 * kArchiveSegment - offset),
                    wal.begin() + static_cast<ptrdiff_t>(offset));
  const auto check = [&](size_t part_size) -> Status {
    SegmentVerifier checker(kStart);
    for (size_t at = 0; at < 2 * kArchiveSegment; at += part_size)
      HELIUM_TRY(checker.check_part(pg::wal_segment_start(first) + at, ByteView(wal).subspan(at, part_size)));
    return {};
  };
  const std::vector<size_t> part_sizes{kArchiveSegment, pg::kWalPageSize};
  for (const size_t part_size : part_sizes) {
    const Status good = check(part_size);
    ASSERT_TRUE(good) << good.error().message;
  }
  {
    SegmentVerifier alone(kStart);
    EXPECT_TRUE(alone.check(first + 1, ByteView(wal).subspan(kArchiveSegment, kArchiveSegment)))
        << "a segment that starts in the middle of a record must pass the check";
  }
  for (const uint64_t at : {offset + 30, uint64_t{1'000'000}, kArchiveSegment - 5, kArchiveSegment + 45,
                            kArchiveSegment + 5'000'000, 2 * kArchiveSegment - 40'000}) {
    wal[at] ^= std::byte{0x10};
    for (const size_t part_size : part_sizes) EXPECT_EQ(check(part_size).error().code, ErrorCode::kCorrupt) << at;
    wal[at] ^= std::byte{0x10};
  }
}

TEST(SegmentChecks, PartsBeforeTheTimelineAreSkipped) {
  const Lsn segment_start = pg::wal_segment_start(3);
  for (const size_t offset : {2 * pg::kWalPageSize - 8, 2 * pg::kWalPageSize, 2 * pg::kWalPageSize + 80}) {
    Bytes wal(offset);
    const Bytes records = WalGenerator(segment_start + offset).records(8 * pg::kWalPageSize, 500);
    wal.insert(wal.end(), records.begin(), records.end());
    const auto check = [&]() -> Status {
      SegmentVerifier verifier(segment_start + offset);
      for (size_t at = 0; at + pg::kWalPageSize <= wal.size(); at += pg::kWalPageSize)
        HELIUM_TRY(verifier.check_part(segment_start + at, ByteView(wal).subspan(at, pg::kWalPageSize)));
      return {};
    };
    EXPECT_TRUE(check()) << offset;
    wal[offset + 44] ^= std::byte{1};
    EXPECT_FALSE(check()) << offset;
  }
}

}  // namespace
}  // namespace helium::safekeeper
