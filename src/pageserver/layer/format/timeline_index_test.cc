#include "pageserver/layer/format/timeline_index.h"

#include <gtest/gtest.h>

#include "common/base/crc32c.h"
#include "common/base/testing/source_dir.h"
#include "common/io/disk.h"
#include "pageserver/layer/testing/test_support.h"

namespace helium::layer {
namespace {

TimelineIndex example() {
  TimelineIndex index;
  index.timeline_id.bytes.fill(0xAB);
  index.start_lsn = Lsn(0x1000);
  index.disk_consistent_lsn = Lsn(0x3000);
  index.ancestor = TimelineIndex::Ancestor{TimelineId{}, Lsn(0x1000)};
  index.ancestor->id.bytes.fill(0xCD);
  index.version = {3, 7};
  index.metadata = bytes_of("metadata");
  const LayerRange delta{
      LayerKind::kDelta, {Key::checkpoint(), Key::rel_block(test_rel(9), 5)}, LsnRange(Lsn(0x1001), Lsn(0x3001))};
  index.layout.level0.push_back({delta, LayerDesc{delta, 12345, 77, 20000}, 20000});
  index.layout.insert({{LayerKind::kImage, index.layout.partitions[2].keys, LsnRange(Lsn(0x1000), Lsn(0x1001))}});
  index.retention = {Lsn(0x2000), {{Lsn(0x1800)}, {Lsn(0x1900), KeyRange::rel_blocks(1663, 5)}}};
  index.leases = {{Lsn(0x1800), 1'800'000'600}};
  index.samples = {{Lsn(0x3000), 1'800'000'000}};
  return index;
}

TimelineIndex promoted_example() {
  TimelineIndex index = example();
  index.former_ancestor = std::exchange(index.ancestor, std::nullopt)->id;
  index.inherited_lsn = Lsn(0x800);
  index.archived_lsn = index.disk_consistent_lsn;
  return index;
}

TEST(TimelineIndex, TheGoldenIndexOfAPromotedAndArchivedBranchIsRead) {
  const Result<Bytes> golden = real_disk()->read_all(source_path("tests/compat/index_v2_promoted"));
  ASSERT_TRUE(is_ok(golden));
  EXPECT_EQ(decode_timeline_index(*golden), promoted_example());
}

TimelineIndex example_with_standby() {
  TimelineIndex index = promoted_example();
  index.standby_leases["reports"] = {Lsn(0x2800), 1'800'000'600};
  return index;
}

TEST(TimelineIndex, TheGoldenIndexWithAStandbyLeaseIsRead) {
  const Result<Bytes> golden = real_disk()->read_all(source_path("tests/compat/index_v2_standby"));
  ASSERT_TRUE(is_ok(golden));
  EXPECT_EQ(decode_timeline_index(*golden), example_with_standby());
}

TEST(TimelineIndex, RoundTripEveryTruncationAndEveryFlippedBit) {
  for (const TimelineIndex& index : {example(), promoted_example(), example_with_standby()}) {
    Bytes bytes = encode_timeline_index(index);
    ASSERT_TRUE(is_ok(decode_timeline_index(bytes)));
    EXPECT_EQ(*decode_timeline_index(bytes), index);
    for (size_t size = 0; size < bytes.size(); ++size) {
      EXPECT_EQ(decode_timeline_index(ByteView(bytes).first(size)).error().code, ErrorCode::kTruncated) << size;
    }
    for (size_t bit = 0; bit < bytes.size() * 8; ++bit) {
      bytes[bit / 8] ^= std::byte(1u << bit % 8);
      const auto decoded = decode_timeline_index(bytes);
      ASSERT_FALSE(decoded) << "bit " << bit;
      EXPECT_TRUE(decoded.error().code == ErrorCode::kCorrupt || decoded.error().code == ErrorCode::kTruncated);
      bytes[bit / 8] ^= std::byte(1u << bit % 8);
    }
  }
}

TEST(TimelineIndex, ANewerFormatIsRefusedAsSuch) {
  Bytes bytes = encode_timeline_index(example());
  bytes[4] = std::byte{3};
  store(&bytes[bytes.size() - 4], crc32c(ByteView(bytes).first(bytes.size() - 4)));
  EXPECT_EQ(decode_timeline_index(bytes).error().code, ErrorCode::kUnsupportedVersion);
}

TEST(TimelineIndex, AnOlderFormatIsRefusedAndIsNotDamage) {
  Bytes bytes = encode_timeline_index(example());
  bytes[4] = std::byte{1};
  store(&bytes[bytes.size() - 4], crc32c(ByteView(bytes).first(bytes.size() - 4)));
  EXPECT_EQ(decode_timeline_index(bytes).error().code, ErrorCode::kUnsupportedVersion);
  EXPECT_TRUE(decode_timeline_index(bytes).error().message.contains("too old"));
}

TEST(TimelineIndex, AnUnknownSectionIsSkippedOnlyIfItIsOptional) {
  const auto with_section = [](uint32_t tag) {
    const Bytes known = encode_timeline_index(example());
    ByteWriter out;
    out.raw(ByteView(known).first(known.size() - 4));
    out.u32(tag);
    out.text("of a later release");
    out.patch_u32(8, static_cast<uint32_t>(out.size() + 4));
    out.u32(crc32c(out.view()));
    return decode_timeline_index(out.view());
  };
  EXPECT_EQ(with_section(99).error().code, ErrorCode::kUnsupportedVersion);
  EXPECT_EQ(*with_section(99 | kOptionalSection), example());
}

}  // namespace
}  // namespace helium::layer
