#include "common/pg/wal/wal_stream.h"

#include "common/pg/testing.h"
#include "common/pg/wal/long_record.h"
#include "common/pg/wal/wal_record.h"

namespace helium::pg {
namespace {

using testing::decode_all;
using testing::expect_same_records;
using testing::kSystemId;
using testing::StreamWriter;
using testing::WrittenRecord;

// Writes about four pages of records, starting in the middle of a page. The lengths cover the interesting cases around
// page boundaries.
StreamWriter four_pages(Lsn start = Lsn(0x1500000 + 8192 + 200)) {
  StreamWriter writer(start);
  for (const size_t size : {0, 1, 7, 100, 255, 256, 3000, 10, 9000, 0, 0, 5000, 17, 8192, 300}) writer.append(size);
  return writer;
}

TEST(WalStream, RecordsAreReassembledForAnyChunkSize) {
  const StreamWriter writer = four_pages();
  for (const size_t piece :
       {size_t{1}, size_t{3}, size_t{8}, size_t{24}, size_t{1000}, size_t{8192}, writer.wal().size()}) {
    SCOPED_TRACE(::testing::Message() << "pieces of " << piece);
    WalStreamDecoder decoder(writer.start());
    expect_same_records(decode_all(decoder, writer.wal(), piece), writer.records());
    EXPECT_EQ(decoder.record_end_lsn(), writer.end());
    EXPECT_EQ(decoder.fed_lsn(), writer.end());
    EXPECT_EQ(decoder.last_record_start(), writer.records().back().start);
  }
}

// For every prefix of a stream, the decoder must return only complete records.
TEST(WalStream, EveryTruncationYieldsExactlyTheCompleteRecords) {
  const StreamWriter writer = four_pages();
  for (size_t size = 0; size <= writer.wal().size(); ++size) {
    WalStreamDecoder decoder(writer.start());
    std::optional<Error> error;
    const auto found = decode_all(decoder, ByteView(writer.wal()).first(size), SIZE_MAX / 2, &error);
    ASSERT_FALSE(error) << size << ": " << error->message;
    size_t whole = 0;
    while (whole < writer.records().size() && writer.records()[whole].end <= writer.start() + size) ++whole;
    ASSERT_EQ(found.size(), whole) << "prefix of " << size;
  }
}

// Corruption must never produce a record. After each single bit flip, the decoded records must be a prefix of the
// original ones. If all of them are decoded, the bit was insignificant (such as the timeline or padding in a page
// header, or alignment padding).
TEST(WalStream, EveryFlippedBitIsDetectedOrHarmless) {
  StreamWriter writer(Lsn(0x1500000 + 8192 - 64));
  for (const size_t size : {0, 30, 200, 5}) writer.append(size);
  for (size_t bit = 0; bit < 8 * writer.wal().size(); ++bit) {
    Bytes damaged = writer.wal();
    damaged[bit / 8] ^= std::byte{1} << (bit % 8);
    WalStreamDecoder decoder(writer.start());
    const auto found = decode_all(decoder, damaged, SIZE_MAX / 2);
    ASSERT_LE(found.size(), writer.records().size());
    expect_same_records(found, std::span(writer.records()).first(found.size()));
  }
}

TEST(WalStream, AnErrorPersistsUntilRewindResumesAfterTheLastRecord) {
  const StreamWriter writer = four_pages();
  Bytes damaged = writer.wal();
  const WrittenRecord& victim = writer.records()[4];
  damaged[victim.start - writer.start() + 30] ^= std::byte{1};
  WalStreamDecoder decoder(writer.start());
  std::optional<Error> error;
  expect_same_records(decode_all(decoder, damaged, 500, &error), std::span(writer.records()).first(4));
  ASSERT_TRUE(error);
  EXPECT_EQ(error->code, ErrorCode::kCorrupt);
  EXPECT_NE(error->message.find("checksum"), std::string::npos) << error->message;
  decoder.feed(writer.wal());
  EXPECT_FALSE(decoder.next());

  decoder.rewind();
  EXPECT_EQ(decoder.fed_lsn(), decoder.record_end_lsn());
  const ByteView rest = ByteView(writer.wal()).subspan(decoder.record_end_lsn() - writer.start());
  expect_same_records(decode_all(decoder, rest, 500), std::span(writer.records()).subspan(4));
}

TEST(WalStream, RewindDiscardsAPartialRecord) {
  const StreamWriter writer = four_pages();
  for (size_t cut = 1; cut < writer.wal().size(); cut += 97) {
    WalStreamDecoder decoder(writer.start());
    auto found = decode_all(decoder, ByteView(writer.wal()).first(cut), 64);
    decoder.rewind();
    for (auto& record :
         decode_all(decoder, ByteView(writer.wal()).subspan(decoder.record_end_lsn() - writer.start()), 64)) {
      found.push_back(std::move(record));
    }
    expect_same_records(found, writer.records());
  }
}

TEST(WalStream, ZerosAfterTheLastRecordAreTheEndOfWal) {
  StreamWriter writer = four_pages();
  Bytes wal = writer.wal();
  wal.resize(wal.size() + 20000);
  WalStreamDecoder decoder(writer.start());
  std::optional<Error> error;
  expect_same_records(decode_all(decoder, wal, 4096, &error), writer.records());
  ASSERT_TRUE(error);
  EXPECT_NE(error->message.find("length 0"), std::string::npos) << error->message;
}

TEST(WalStream, ARecordThatFillsItsPageEndsAtTheNextPagesStart) {
  StreamWriter writer(Lsn(0x1500000 + 8192 + 24));
  // Fill the page exactly. The main data is a page minus the page header (24 bytes), the record header (24) and the
  // header of long main data (5).
  writer.append(8192 - 24 - 24 - 5);
  writer.append(1);
  EXPECT_EQ(writer.records()[0].end, Lsn(0x1500000 + 2 * 8192));
  EXPECT_EQ(writer.records()[1].start, Lsn(0x1500000 + 2 * 8192 + 24));
  WalStreamDecoder decoder(writer.start());
  expect_same_records(decode_all(decoder, writer.wal(), 100), writer.records());
  // The decoder can start at the end of a record or at the start of the next one.
  for (const Lsn start : {writer.records()[0].end, writer.records()[1].start}) {
    WalStreamDecoder second(start);
    expect_same_records(decode_all(second, ByteView(writer.wal()).subspan(start - writer.start()), 100),
                        std::span(writer.records()).subspan(1));
  }
}

TEST(WalStream, RecordsCrossSegmentsWithTheirLongHeader) {
  StreamWriter writer(Lsn(2 * uint64_t{kWalSegmentSize} - 104));
  for (const size_t size : {10, 500, 20000, 3}) writer.append(size);
  WalStreamDecoder decoder(writer.start());
  expect_same_records(decode_all(decoder, writer.wal(), 777), writer.records());
}

TEST(WalStream, ARecordLongerThanASegmentIsReassembled) {
  StreamWriter writer(Lsn(3 * uint64_t{kWalSegmentSize} - 4096));
  writer.append(kWalSegmentSize + 12345);
  writer.append(5);
  WalStreamDecoder decoder(writer.start());
  expect_same_records(decode_all(decoder, writer.wal(), 1 << 20), writer.records());
}

TEST(WalStream, ASwitchRunsToItsSegmentsEnd) {
  StreamWriter writer(Lsn(2 * uint64_t{kWalSegmentSize} - 5 * 8192 - 400));
  writer.append(50);
  writer.append_switch();
  writer.append(60);
  EXPECT_EQ(writer.records()[1].end, Lsn(2 * uint64_t{kWalSegmentSize}));
  for (const size_t piece : {size_t{1000}, writer.wal().size()}) {
    WalStreamDecoder decoder(writer.start());
    expect_same_records(decode_all(decoder, writer.wal(), piece), writer.records());
  }
  // The XLOG_SWITCH record is returned only after its whole segment has been fed. Its end LSN is the end of the
  // segment, and a caller that acknowledges that LSN must have received all WAL up to it.
  WalStreamDecoder decoder(writer.start());
  const uint64_t to_segment_end = writer.records()[1].end - writer.start();
  EXPECT_EQ(decode_all(decoder, ByteView(writer.wal()).first(to_segment_end - 1), 1 << 20).size(), 1u);
  decoder.feed(ByteView(writer.wal()).subspan(to_segment_end - 1, 1));
  const auto record = decoder.next();
  ASSERT_TRUE(record && *record);
  EXPECT_EQ((*record)->end_lsn, writer.records()[1].end);
}

TEST(WalStream, ASwitchThatEndsItsSegmentByItselfSkipsNothing) {
  StreamWriter writer(Lsn(2 * uint64_t{kWalSegmentSize} - 24));
  writer.append_switch();
  writer.append(1);
  EXPECT_EQ(writer.records()[0].end, Lsn(2 * uint64_t{kWalSegmentSize}));
  WalStreamDecoder decoder(writer.start());
  expect_same_records(decode_all(decoder, writer.wal(), 10), writer.records());
}

TEST(WalStream, AnOverwrittenContinuationDropsTheTornRecord) {
  for (const Lsn start : {Lsn(0x1500000 + 8192 + 4000), Lsn(2 * uint64_t{kWalSegmentSize} - 200)}) {
    StreamWriter writer(start);
    writer.append(50);
    writer.append_torn(20000);
    writer.append(60);
    for (const size_t piece : {size_t{1}, size_t{500}, writer.wal().size()}) {
      WalStreamDecoder decoder(start);
      expect_same_records(decode_all(decoder, writer.wal(), piece), writer.records());
    }
  }
}

TEST(WalStream, TheOverwriteFlagHasAnotherBitSinceVersion19) {
  for (const int version : {18, 19}) {
    for (const uint8_t flags : {0x04, 0x08}) {
      StreamWriter writer(Lsn(0x1500000 + 8192 + 4000), version);
      writer.append_torn(20000);
      Bytes wal = writer.wal();
      wal[8192 - 4000 + 2] = std::byte{flags};
      WalStreamDecoder decoder(writer.start());
      std::optional<Error> error;
      decode_all(decoder, wal, 1 << 20, &error);
      EXPECT_EQ(!error, flags == (version == 19 ? 0x04 : 0x08)) << version << " " << int{flags};
    }
  }
}

TEST(WalStream, ATornRecordWithoutTheOverwriteFlagIsAnError) {
  StreamWriter writer(Lsn(0x1500000 + 8192 + 4000));
  writer.append(50);
  const size_t torn_page = 2 * 8192 + 0x1500000 - writer.start().bytes();
  writer.append_torn(20000);
  Bytes wal = writer.wal();
  wal[torn_page + 2] = std::byte{0};
  WalStreamDecoder decoder(writer.start());
  std::optional<Error> error;
  EXPECT_EQ(decode_all(decoder, wal, 1 << 20, &error).size(), 1u);
  ASSERT_TRUE(error);
  EXPECT_NE(error->message.find("continuation of 0 bytes"), std::string::npos) << error->message;
}

// Old but well-formed records in a recycled segment must not be mistaken for new ones.
TEST(WalStream, ARecordWithAnIncorrectPrevLinkIsRejected) {
  StreamWriter writer(Lsn(0x1500000 + 8192 + 200));
  writer.append(10);
  const Bytes stale =
      build_record(static_cast<uint8_t>(Rmgr::kLogicalMsg), 0, 1, Lsn(0x1500000 + 8192 + 100), Bytes(5));
  writer.append_record(stale);
  WalStreamDecoder decoder(writer.start());
  std::optional<Error> error;
  EXPECT_EQ(decode_all(decoder, writer.wal(), 1 << 20, &error).size(), 1u);
  ASSERT_TRUE(error);
  EXPECT_NE(error->message.find("incorrect prev-link"), std::string::npos) << error->message;
}

TEST(WalStream, RejectsInvalidLengthsResourceManagersAndPositions) {
  const auto error_of = [](Lsn start, ByteView wal) {
    WalStreamDecoder decoder(start);
    std::optional<Error> error;
    decode_all(decoder, wal, 1 << 20, &error);
    return error ? error->message : std::string();
  };
  const Lsn start(0x1500000 + 8192 + 200);
  Bytes record = build_record(static_cast<uint8_t>(Rmgr::kLogicalMsg), 0, 1, Lsn(8), Bytes(5));
  const auto with_length = [&](uint32_t length) {
    store(record.data(), length);
    return error_of(start, record);
  };
  EXPECT_NE(with_length(0).find("invalid length 0"), std::string::npos);
  EXPECT_NE(with_length(23).find("invalid length 23"), std::string::npos);
  EXPECT_NE(with_length(0x40000000).find("invalid length"), std::string::npos);
  EXPECT_NE(error_of(start, build_record(22, 0, 1, Lsn(8), Bytes(5))).find("resource manager 22"), std::string::npos);
  EXPECT_NE(error_of(start, build_record(20, 0, 1, start, Bytes(5))).find("incorrect prev-link"), std::string::npos);
  EXPECT_NE(error_of(start + 4, record).find("not a valid start position for a WAL record"), std::string::npos);
  EXPECT_NE(error_of(Lsn(0x1500000 + 16), record).find("not a valid start position"), std::string::npos);
  EXPECT_NE(error_of(Lsn(0x1000000 + 24), record).find("not a valid start position"), std::string::npos);
}

TEST(WalStream, RejectsPagesOfAnotherAddressClusterOrVersion) {
  StreamWriter writer(Lsn(2 * uint64_t{kWalSegmentSize} - 104));
  writer.append(20000);
  const size_t first = 104, second = 104 + 8192;
  const auto error_with = [&](size_t at, uint8_t flip) {
    Bytes wal = writer.wal();
    wal[at] ^= std::byte{flip};
    WalStreamDecoder decoder(writer.start());
    std::optional<Error> error;
    EXPECT_TRUE(decode_all(decoder, wal, 1 << 20, &error).empty());
    return error ? error->message : std::string();
  };
  EXPECT_NE(error_with(first, 0xFF).find("magic"), std::string::npos);
  EXPECT_NE(error_with(second, 0x10 ^ 0x0D).find("magic"), std::string::npos)
      << "a PostgreSQL 14 page in PostgreSQL 15 WAL must be rejected";
  EXPECT_NE(error_with(first + 2, kXlpLongHeader).find("flags"), std::string::npos);
  EXPECT_NE(error_with(second + 2, kXlpLongHeader).find("flags"), std::string::npos);
  EXPECT_NE(error_with(first + 9, 0x20).find("unexpected page address"), std::string::npos);
  EXPECT_NE(error_with(first + 33, 0x01).find("segment or page size"), std::string::npos);
  EXPECT_NE(error_with(second + 16, 0x01).find("has a continuation of"), std::string::npos);

  WalStreamDecoder decoder(Lsn(2 * uint64_t{kWalSegmentSize}));
  std::optional<Error> error;
  decode_all(decoder, ByteView(writer.wal()).subspan(first), 1 << 20, &error);
  ASSERT_TRUE(error);
  EXPECT_NE(error->message.find("unexpected record continuation"), std::string::npos) << error->message;
}

TEST(WalStream, EvenTheFirstPageMustHaveTheRequestedVersion) {
  StreamWriter writer(Lsn(2 * uint64_t{kWalSegmentSize} - 104));
  writer.append(20000);
  for (const int wanted : {14, 15, 16, 17, 18, 19}) {
    WalStreamDecoder decoder(writer.start(), wanted);
    std::optional<Error> error;
    const size_t records = decode_all(decoder, writer.wal(), 1 << 20, &error).size();
    if (wanted == 15) {
      EXPECT_EQ(records, 1u);
      EXPECT_FALSE(error);
      continue;
    }
    EXPECT_EQ(records, 0u);
    ASSERT_TRUE(error) << wanted;
    EXPECT_NE(error->message.find("is from PostgreSQL 15, expected PostgreSQL " + std::to_string(wanted)),
              std::string::npos)
        << error->message;
  }
}

TEST(WalStream, AnotherClustersSegmentIsRefused) {
  StreamWriter writer(Lsn(2 * uint64_t{kWalSegmentSize}));
  writer.append_switch();
  writer.append(10);
  Bytes wal = writer.wal();
  wal[kWalSegmentSize + 24] ^= std::byte{1};
  WalStreamDecoder decoder(writer.start());
  std::optional<Error> error;
  EXPECT_EQ(decode_all(decoder, wal, 1 << 20, &error).size(), 1u);
  ASSERT_TRUE(error);
  EXPECT_NE(error->message.find("system identifier"), std::string::npos) << error->message;
}

TEST(WalStream, LongRecordsAreCutAndStillChecked) {
  StreamWriter writer(Lsn(0x1F00000 + 200));
  for (const Rmgr rmgr : {Rmgr::kLogicalMsg, Rmgr::kHeap, Rmgr::kXact})
    writer.append(kLongRecordBytes + 50'001, static_cast<uint8_t>(rmgr));
  writer.append_torn(2 * kLongRecordBytes);
  for (const LongRecords mode : {LongRecords::kShortened, LongRecords::kHeaderOnly}) {
    WalStreamDecoder decoder(writer.start(), 15, mode);
    const std::vector<WrittenRecord> found = decode_all(decoder, writer.wal(), 1001);
    ASSERT_EQ(found.size(), 4u);
    for (size_t i = 0; i < found.size(); ++i) {
      EXPECT_EQ(found[i].end, writer.records()[i].end);
      const bool is_cut = i < (mode == LongRecords::kShortened ? 2 : 3);
      EXPECT_TRUE(is_cut ? found[i].bytes.size() < 2000 : found[i].bytes == writer.records()[i].bytes) << i;
      EXPECT_TRUE(mode == LongRecords::kHeaderOnly || decode_record(found[i].bytes, 15)) << i;
    }
    for (const size_t at : {size_t{4}, size_t{5000}, kLongRecordBytes + 40'000}) {
      Bytes damaged = writer.wal();
      damaged[at] ^= std::byte{1};
      WalStreamDecoder again(writer.start(), 15, mode);
      std::optional<Error> error;
      EXPECT_TRUE(decode_all(again, damaged, 1 << 17, &error).empty() && error && error->message.contains("checksum"))
          << at;
    }
  }
}

}  // namespace
}  // namespace helium::pg
