// Goal: readers decode exactly what ingest encoded, and damaged values are rejected.
// Method: round trips, and truncation at every length.

#include "pageserver/read/values.h"

#include <gtest/gtest.h>

#include "common/base/testing/source_dir.h"
#include "common/io/disk.h"

namespace helium::pageserver {
namespace {

template <typename T, typename Decode>
void expect_round_trip(const T& value, Decode decode) {
  const Bytes bytes = encode(value);
  auto decoded = decode(bytes);
  ASSERT_TRUE(decoded.has_value()) << decoded.error().message;
  EXPECT_EQ(*decoded, value);
  for (size_t size = 0; size < bytes.size(); ++size) EXPECT_FALSE(decode(ByteView(bytes).first(size)).has_value());
}

TEST(Values, RelationSizesRoundTrip) {
  expect_round_trip(RelSizeValue{7, false, std::nullopt}, decode_rel_size);
  expect_round_trip(RelSizeValue{7, false, std::nullopt, Lsn(0x2000)}, decode_rel_size);
  expect_round_trip(RelSizeValue{7, true, RelSizeValue::CopiedFrom{1663, 1, Lsn(0x1000), 5, Lsn(0x1000), 1}},
                    decode_rel_size);
}

TEST(Values, WalPositionsRoundTrip) {
  expect_round_trip(WalPosition{Lsn(0x16B5A50), 733, 1, 0, -5}, decode_wal_position);
}

TEST(Values, AMultixactOffsetOfMoreThan32BitsAddsFourBytes) {
  const WalPosition position{Lsn(0x16B5A50), 733, 1, uint64_t{5} << 32 | 7, -5};
  const Bytes bytes = encode(position);
  ASSERT_EQ(bytes.size(), 52u);
  EXPECT_EQ(load<uint32_t>(&bytes[20]), 7u);
  EXPECT_EQ(load<uint32_t>(&bytes[48]), 5u);
  EXPECT_EQ(decode_wal_position(bytes).value(), position);
  EXPECT_FALSE(decode_wal_position(ByteView(bytes).first(51)));
}

TEST(Values, TheGoldenPositionAndCopyAreRead) {
  const Bytes golden = real_disk()->read_all(source_path("tests/compat/values_v2.bin")).value();
  const WalPosition position{Lsn(0x16B5A50), 733, 1, 0, 850'000'000'000'000, Lsn(0x16B5A78), 850'000'000'001'000};
  const RelSizeValue copy{7, false, RelSizeValue::CopiedFrom{1663, 1, Lsn(0x1000), 5, Lsn(0x2000), 3}, Lsn(0x2030)};
  ASSERT_EQ(golden.size(), 48u + 45u);
  EXPECT_EQ(decode_wal_position(ByteView(golden).first(48)).value(), position);
  EXPECT_TRUE(std::ranges::equal(encode(position), ByteView(golden).first(48)));
  EXPECT_EQ(decode_rel_size(ByteView(golden).subspan(48)).value(), copy);
  expect_round_trip(copy, decode_rel_size);
}

TEST(Values, ReplicationOriginsRoundTrip) {
  expect_round_trip(ReplOriginValue{Lsn(0x16B5A50), Lsn(0x2000028)}, decode_repl_origin);
  EXPECT_EQ(*decode_aux_file(encode(AuxFileValue{Lsn(0x16B5A50), "pg_replslot/s/state", Bytes(9, std::byte{7})})),
            (AuxFileValue{Lsn(0x16B5A50), "pg_replslot/s/state", Bytes(9, std::byte{7})}));
  const AuxFileValue piece{Lsn(0x16B5A50), "pg_stat/pgstat.stat", Bytes(9, std::byte{7}), 16, 30};
  EXPECT_EQ(*decode_aux_file(encode(piece)), piece);
  EXPECT_FALSE(decode_aux_file(encode(AuxFileValue{Lsn(1), "pg_stat/pgstat.stat", Bytes(9), 22, 30})));
}

TEST(Values, DatabaseDirectoriesEncodeTheirKind) {
  EXPECT_TRUE(is_whole_database(encode(DbDirValue::kWholeDatabase)));
  EXPECT_FALSE(is_whole_database(encode(DbDirValue::kRelationsOnly)));
}

TEST(Values, MetadataRoundTrips) {
  TimelineMetadata metadata;
  metadata.pg_version = 15;
  metadata.system_identifier = 0x1122334455667788;
  expect_round_trip(metadata, decode_timeline_metadata);
  IngestState state;
  state.last_record_start = Lsn(0x100);
  state.last_record_lsn = Lsn(0x180);
  state.checkpoint.next_full_xid = 800;
  state.history = {{1, Lsn(0x80)}, {2, Lsn(0x100)}};
  metadata.state = state;
  expect_round_trip(metadata, decode_timeline_metadata);
}

TEST(Values, MetadataOfALaterVersionIsReported) {
  TimelineMetadata metadata;
  metadata.pg_version = 15;
  Bytes bytes = encode(metadata);
  bytes[0] = std::byte{9};
  EXPECT_EQ(decode_timeline_metadata(bytes).error().code, ErrorCode::kUnsupportedVersion);
}

}  // namespace
}  // namespace helium::pageserver
