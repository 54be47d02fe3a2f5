#include "pageserver/layer/format/timeline_index.h"

#include <gtest/gtest.h>

#include "common/base/crc32c.h"
#include "common/base/testing/source_dir.h"
#include "common/io/disk.h"
#include "pageserver/layer/testing/test_support.h"
#include "pageserver/layer/files/local_index.h"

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

TimelineIndex example_of_shard() {
  TimelineIndex index = example_with_standby();
  index.ownership = {5, {8, 128}};
  index.layout.level0[0].layer->filtered_count = 2;
  return index;
}

TEST(TimelineIndex, TheGoldenIndexOfAShardIsRead) {
  const Result<Bytes> golden = real_disk()->read_all(source_path("tests/compat/index_v2_shard"));
  ASSERT_TRUE(is_ok(golden));
  EXPECT_EQ(decode_timeline_index(*golden), example_of_shard());
  EXPECT_EQ(example_of_shard().emptied({}).ownership, example_of_shard().ownership);
}

TEST(TimelineIndex, AnOwnershipThatIsMalformedOrWiderThanALayerIsRefused) {
  for (const pg::BlockOwnership& ownership : {pg::BlockOwnership{}, {4, {4, 1}}, {0, {3, 1}}, {0, {4, 0}}}) {
    TimelineIndex index = example_of_shard();
    index.ownership = ownership;
    EXPECT_FALSE(decode_timeline_index(encode_timeline_index(index)));
  }
}

TEST(TimelineIndex, RoundTripEveryTruncationAndEveryFlippedBit) {
  for (const TimelineIndex& index : {example(), promoted_example(), example_of_shard()}) {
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

// Encodes versions of an index whose partitions each get a delta in each version, as under uniform writes.
struct EditedIndex {
  TimelineIndex index{TimelineId{{1}}, Lsn(8), Lsn(8)};
  IndexEncoder encoder;
  IndexFiles stored;
  uint64_t next_id = 0, written_bytes = 0;

  explicit EditedIndex(uint32_t partitions) {
    for (uint32_t i = 1; i < partitions; ++i) index.layout.split(Key::rel_block(test_rel(1), i), nullptr);
  }
  void add_deltas() {
    const Lsn lsn = index.disk_consistent_lsn = index.disk_consistent_lsn + 1;
    const LayerRange range{LayerKind::kDelta, KeyRange::rel_blocks(test_rel(1)), LsnRange(lsn, lsn + 1)};
    index.layout.insert_pieces({range, LayerDesc{range, 100, lsn.bytes(), 1000}, 1000},
                               [](const LayoutEntry&, const Key&) { return 0.5; });
    const IndexFiles files = encoder.encode(index, 400, [&] { return ++next_id; });
    written_bytes += (stored.index = files.index).size();
    for (const auto& [name, content] : files.edit_files) written_bytes += (stored.edit_files[name] = content).size();
  }
  Result<TimelineIndex> decode() const {
    return decode_timeline_index(stored.index, [&](std::span<const EditFile> files) {
      std::vector<Bytes> contents;
      for (const EditFile& file : files) contents.push_back(stored.edit_files.at(file.name()));
      return contents;
    });
  }
};

// A difference to the base, instead of a list of edits, would grow with each version.
TEST(TimelineIndex, AChangeOfAllPartitionsCostsItsNewEntriesAndNotTheWholeStacks) {
  EditedIndex edited(20);
  for (uint64_t versions = 1; versions <= 60; ++versions) {
    edited.add_deltas();
    ASSERT_EQ(edited.decode(), edited.index);
    ASSERT_LE(edited.written_bytes, versions * 20 * 350);
    uint64_t listed_bytes = 0;
    for (const EditFile& file : edited.encoder.files()) listed_bytes += file.size;
    ASSERT_LE(listed_bytes, 2 * edited.encoder.files().at(0).size);
  }
}

TEST(TimelineIndex, TheGoldenIndexWithEditFilesIsReadAndTheirDamageIsNoticed) {
  EditedIndex edited(1);
  for (int i = 0; i < 4; ++i) edited.add_deltas();
  ASSERT_EQ(edited.encoder.files().size(), 2u);
  EXPECT_EQ(read_index(*real_disk(), source_path("tests/compat/index_v2_edits")), edited.index);
  for (auto& [name, content] : edited.stored.edit_files) {
    for (std::byte& byte : content) {
      byte ^= std::byte{1};
      ASSERT_TRUE(edited.decode().error().message.contains(name));
      byte ^= std::byte{1};
    }
  }
}

}  // namespace
}  // namespace helium::layer
