// Tests that a message is accepted only if a compute wrote it for one of the allowed files. The tests use the golden
// messages of versions 1 and 2 in tests/compat, round trips, every bit flip and truncation, and paths that differ
// slightly from valid ones.

#include "common/pg/files/auxiliary_file.h"

#include <gtest/gtest.h>
#include <stdlib.h>

#include <algorithm>
#include <fstream>

#include "common/pg/testing.h"

namespace helium::pg {
namespace {

constexpr const char* kGolden = "auxiliary_message_v1.bin";
constexpr const char* kGoldenPiece = "auxiliary_message_v2.bin";
const AuxiliaryKey kKey = auxiliary_key(Bytes(32, std::byte{0xAB}), Bytes(16, std::byte{1}));

Bytes payload_of(const AuxiliaryMessage& message, const AuxiliaryKey& key = kKey) {
  const Bytes main = encode_auxiliary_message(message, key);
  const ByteView payload = ByteView(main).subspan(kLogicalMessageHeaderSize + kAuxiliaryPrefix.size() + 1);
  EXPECT_EQ(load<uint64_t>(main.data() + 16), payload.size());
  return Bytes(payload.begin(), payload.end());
}

TEST(AuxiliaryFile, OnlyKnownPathsAreAuxiliaryFiles) {
  const std::pair<const char*, AuxiliaryKind> names[] = {
      {"pg_replslot/s/state", AuxiliaryKind::kSlot},
      {"helium/archive_position", AuxiliaryKind::kAgentState},
      {"helium/other", AuxiliaryKind::kNone},
      {"pg_wal/summaries/00000001000000000100002800000000010B1D78.summary", AuxiliaryKind::kSummary},
      {"pg_wal/summaries/1.summary", AuxiliaryKind::kNone},
      {"pg_replslot/a_slot_9/state", AuxiliaryKind::kSlot},
      {"pg_replslot/s.tmp/state", AuxiliaryKind::kNone},
      {"pg_replslot/s/state.tmp", AuxiliaryKind::kNone},
      {"pg_replslot/S/state", AuxiliaryKind::kNone},
      {"pg_replslot//state", AuxiliaryKind::kNone},
      {"pg_replslot/../state", AuxiliaryKind::kNone},
      {"pg_replslot/s", AuxiliaryKind::kNone},
      {"/pg_replslot/s/state", AuxiliaryKind::kNone},
      {"pg_logical/snapshots/0-16B5A50.snap", AuxiliaryKind::kSnapshot},
      {"pg_logical/snapshots/FFFFFFFF-16B5A50.snap", AuxiliaryKind::kSnapshot},
      {"pg_logical/snapshots/FFFFFFFFF-16B5A50.snap", AuxiliaryKind::kNone},
      {"pg_logical/snapshots/0-16b5a50.snap", AuxiliaryKind::kNone},
      {"pg_logical/snapshots/0-16B5A50.snap.77.tmp", AuxiliaryKind::kNone},
      {"pg_logical/mappings/map-5-4eb-0_16B5A50-2f1-2f2", AuxiliaryKind::kMapping},
      {"pg_logical/mappings/map-5-4eb-0_16B5A50-2f1-2f2x", AuxiliaryKind::kNone},
      {"pg_logical/mappings/map-5-4eb-0_16B5A50-2f1", AuxiliaryKind::kNone},
      {"pg_logical/replorigin_checkpoint", AuxiliaryKind::kNone},
      {"pg_stat/pgstat.stat", AuxiliaryKind::kStatistics},
      {"pg_stat/db_5.stat", AuxiliaryKind::kStatistics},
      {"pg_stat/pgstat.tmp", AuxiliaryKind::kNone},
      {"global/pg_control", AuxiliaryKind::kNone},
      {"", AuxiliaryKind::kNone},
  };
  for (const auto& [name, kind] : names) EXPECT_EQ(auxiliary_kind(name), kind) << name;
  EXPECT_EQ(auxiliary_kind("pg_replslot/" + std::string(63, 'a') + "/state"), AuxiliaryKind::kSlot);
  EXPECT_EQ(auxiliary_kind("pg_replslot/" + std::string(64, 'a') + "/state"), AuxiliaryKind::kNone);
}

TEST(AuxiliaryFile, MessageRoundTrips) {
  const Bytes content(100, std::byte{5});
  for (const AuxiliaryMessage& sent :
       {AuxiliaryMessage{"pg_replslot/s/state", false, content}, AuxiliaryMessage{"pg_replslot/s/state", true, {}},
        AuxiliaryMessage{"pg_stat/pgstat.stat", false, {}}}) {
    const Bytes payload = payload_of(sent);
    AuxiliaryMessage got;
    ASSERT_EQ(decode_auxiliary_message(payload, kKey, got), AuxiliaryDecodeStatus::kValid);
    EXPECT_EQ(got.path, sent.path);
    EXPECT_EQ(got.removed, sent.removed);
    EXPECT_TRUE(std::ranges::equal(got.content, sent.content));
  }
}

TEST(AuxiliaryFile, ForgedMessagesAreRejected) {
  const Bytes payload = payload_of({"pg_replslot/s/state", false, Bytes(20, std::byte{5})});
  AuxiliaryMessage got;
  for (size_t size = 0; size < payload.size(); ++size)
    EXPECT_NE(decode_auxiliary_message(ByteView(payload).first(size), kKey, got), AuxiliaryDecodeStatus::kValid)
        << size;
  for (size_t bit = 0; bit < payload.size() * 8; ++bit) {
    Bytes forged = payload;
    forged[bit / 8] ^= std::byte(1 << bit % 8);
    EXPECT_NE(decode_auxiliary_message(forged, kKey, got), AuxiliaryDecodeStatus::kValid) << bit;
  }
  Bytes longer = payload;
  longer.push_back(std::byte{0});
  EXPECT_EQ(decode_auxiliary_message(longer, kKey, got), AuxiliaryDecodeStatus::kMalformed);
}

TEST(AuxiliaryFile, EachTimelineHasItsOwnHmacKey) {
  const Bytes payload = payload_of({"pg_replslot/s/state", true, {}});
  AuxiliaryMessage got;
  for (const AuxiliaryKey& other : {auxiliary_key(Bytes(32, std::byte{0xAB}), Bytes(16, std::byte{2})),
                                    auxiliary_key(Bytes(32, std::byte{0xAC}), Bytes(16, std::byte{1}))})
    EXPECT_EQ(decode_auxiliary_message(payload, other, got), AuxiliaryDecodeStatus::kForged);
}

TEST(AuxiliaryFile, PathAndSizeAreCheckedAfterTheHmac) {
  AuxiliaryMessage got;
  EXPECT_EQ(decode_auxiliary_message(payload_of({"global/pg_control", false, Bytes(9)}), kKey, got),
            AuxiliaryDecodeStatus::kUnknownName);
  const std::string slot = "pg_replslot/s/state";
  EXPECT_EQ(decode_auxiliary_message(payload_of({slot, false, Bytes(4096)}), kKey, got), AuxiliaryDecodeStatus::kValid);
  EXPECT_EQ(decode_auxiliary_message(payload_of({slot, false, Bytes(4097)}), kKey, got),
            AuxiliaryDecodeStatus::kTooLarge);
}

TEST(AuxiliaryFile, ALargeFileGoesInPieces) {
  const std::string path = "pg_logical/mappings/map-5-4eb-0_16B5A50-2f1-2f2";
  for (const size_t size :
       {size_t{0}, size_t{kAuxiliaryPieceMax}, size_t{kAuxiliaryPieceMax + 1}, size_t{2 * kAuxiliaryPieceMax}}) {
    const Bytes file(size, std::byte{6});
    size_t bytes = 0, messages = 0;
    visit_auxiliary_messages(path, file, [&](const AuxiliaryMessage& sent) {
      AuxiliaryMessage got;
      const Bytes payload = payload_of(sent);
      ASSERT_EQ(decode_auxiliary_message(payload, kKey, got), AuxiliaryDecodeStatus::kValid);
      EXPECT_EQ(got.is_piece(), size > kAuxiliaryPieceMax);
      EXPECT_EQ(got.offset, bytes);
      EXPECT_EQ(got.piece_index(), messages++);
      EXPECT_EQ(got.path, path);
      bytes += got.content.size();
      EXPECT_EQ(got.file_size, got.is_piece() ? size : 0);
    });
    EXPECT_EQ(bytes, size);
    EXPECT_EQ(messages, size <= kAuxiliaryPieceMax ? 1u : 2u);
  }
}

TEST(AuxiliaryFile, APieceMustHaveAValidOffsetAndSize) {
  const std::string path = "pg_stat/pgstat.stat";
  AuxiliaryMessage got;
  const auto verdict = [&](uint64_t offset, uint64_t file_size, size_t content, std::string_view name) {
    return decode_auxiliary_message(payload_of({name, false, Bytes(content), offset, file_size}), kKey, got);
  };
  EXPECT_EQ(verdict(kAuxiliaryPieceMax, kAuxiliaryPieceMax + 5, 5, path), AuxiliaryDecodeStatus::kValid);
  EXPECT_EQ(verdict(kAuxiliaryPieceMax, kAuxiliaryPieceMax + 5, 4, path), AuxiliaryDecodeStatus::kMalformed);
  EXPECT_EQ(verdict(kAuxiliaryPieceMax + 1, kAuxiliaryPieceMax + 5, 4, path), AuxiliaryDecodeStatus::kMalformed);
  EXPECT_EQ(verdict(2 * kAuxiliaryPieceMax, kAuxiliaryPieceMax + 5, 0, path), AuxiliaryDecodeStatus::kMalformed);
  EXPECT_EQ(verdict(0, 5, 5, path), AuxiliaryDecodeStatus::kMalformed)
      << "a file that fits into one message must not be sent in pieces";
  EXPECT_EQ(verdict(0, UINT64_MAX, 5, path), AuxiliaryDecodeStatus::kMalformed);
  EXPECT_EQ(verdict(kAuxiliaryPieceMax, kAuxiliaryPieceMax + 5, 5, "pg_replslot/s/state"),
            AuxiliaryDecodeStatus::kTooLarge);
}

// Set HELIUM_WRITE_GOLDEN=DIR to regenerate the golden files.
TEST(AuxiliaryFile, TheGoldenMessagesAreReadAndWritten) {
  const Bytes content(5, std::byte{'x'});
  for (const auto& [golden, message] :
       {std::pair{kGolden, AuxiliaryMessage{"pg_replslot/golden/state", false, content}},
        std::pair{kGoldenPiece, AuxiliaryMessage{"pg_stat/golden.stat", false, content, kAuxiliaryPieceMax,
                                                 kAuxiliaryPieceMax + 5}}}) {
    const Bytes main = encode_auxiliary_message(message, kKey);
    if (const char* dir = getenv("HELIUM_WRITE_GOLDEN")) {
      std::ofstream file(std::string(dir) + "/" + golden, std::ios::binary);
      file.write(reinterpret_cast<const char*>(main.data()), static_cast<std::streamsize>(main.size()));
    }
    EXPECT_EQ(testing::read_fixture(golden), main);
  }
}

}  // namespace
}  // namespace helium::pg
