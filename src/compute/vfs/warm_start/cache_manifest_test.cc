// Goal: Existing manifests and lists of hot blocks stay readable, and any damage to a manifest is detected.

#include "compute/vfs/warm_start/cache_manifest.h"

#include <gtest/gtest.h>

#include "common/base/testing/source_dir.h"
#include "common/io/durable_file.h"
#include "compute/vfs/warm_start/hot_blocks.h"

namespace helium::vfs {
namespace {

const CacheSeal kExampleSeal{{{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}}, Lsn(0x1500028), 77};

std::vector<SavedRelation> example_relations() {
  return {{{5, 1663, 16384}, {}, {{pg::Fork::kMain, false, 62, 3, 0}, {pg::Fork::kMain, true, 7, 1, 7}}},
          {{5, 1663, 16390}, {2u}, {{pg::Fork::kMain, false, 0, 2, 3}}}};
}
Bytes example_manifest() { return encode_cache_manifest(kExampleSeal, Lsn(1000), {8, {{5, 2}}}, example_relations()); }

Result<std::vector<SavedRelation>> read_whole_manifest(ByteView bytes) {
  HELIUM_ASSIGN(const CacheManifest manifest, CacheManifest::parse(bytes));
  std::vector<SavedRelation> relations;
  for (uint32_t i = 0; i < manifest.head().relations; ++i) {
    HELIUM_ASSIGN(relations.emplace_back(), manifest.relation(i));
  }
  return relations;
}

TEST(CacheManifest, TheGoldenFilesAreReadAndWritten) {
  const Bytes manifest = read_file(source_path("tests/compat/cache_manifest_v1.bin")).value();
  EXPECT_TRUE(manifest == example_manifest());
  EXPECT_TRUE(read_whole_manifest(manifest).value() == example_relations());
  EXPECT_TRUE(CacheManifest::parse(manifest)->head().seal == kExampleSeal);
  const Bytes list = read_file(source_path("tests/compat/hot_blocks_v1.bin")).value();
  const HotBlocks hot = choose_hot_blocks(kExampleSeal.timeline, example_relations(), 1000);
  EXPECT_TRUE(list == encode_hot_blocks(hot));
  EXPECT_TRUE(decode_hot_blocks(list).value() == hot);
}

TEST(CacheManifest, EveryCutAndEveryFlippedBitIsFound) {
  const Bytes whole = example_manifest();
  for (size_t size = 0; size < whole.size(); ++size)
    EXPECT_FALSE(CacheManifest::parse(ByteView(whole).first(size))) << size;
  for (size_t bit = 0; bit < 8 * whole.size(); ++bit) {
    Bytes bytes = whole;
    bytes[bit / 8] ^= std::byte{1} << bit % 8;
    EXPECT_FALSE(read_whole_manifest(bytes)) << bit;
  }
}

TEST(CacheManifest, OnlyRequestedPartsAreRead) {
  std::vector<SavedRelation> relations;
  for (uint32_t i = 0; i < 1000; ++i) relations.push_back({{5, 1663, 2 * i}, {}, {{pg::Fork::kMain, false, 0, 1, i}}});
  Bytes bytes = encode_cache_manifest({}, {}, {1000}, relations);
  bytes.back() ^= std::byte{1};
  const CacheManifest manifest = CacheManifest::parse(bytes).value();
  for (uint32_t i = 0; i < 1000; ++i) {
    EXPECT_EQ(manifest.find({5, 1663, 2 * i}).value(), i);
    EXPECT_FALSE(manifest.find({5, 1663, 2 * i + 1}).value());
    EXPECT_EQ(manifest.relation(i).has_value(), i != 999);
  }
}

TEST(CacheManifest, AShortListHasTheHotBlocks) {
  const HotBlocks hot = choose_hot_blocks({}, example_relations(), 79);
  EXPECT_EQ(hot.blocks(), 1u);
  EXPECT_TRUE(hot.forks.at(0).is_hot);
  EXPECT_EQ(encode_hot_blocks(choose_hot_blocks({}, example_relations(), 80)).size(), 80u);
}

}  // namespace
}  // namespace helium::vfs
