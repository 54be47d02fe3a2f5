// Goal: the shard map, the names of shards and the owners of blocks never change, because stored data depends on them.

#include "common/object_store/shard_map.h"

#include <gtest/gtest.h>

#include "common/object_store/memory_store.h"

namespace helium {
namespace {

const ShardMap kCopyingMap{4, 128, {0, 1, 4, 4}, SplitPhase::kCopying};
constexpr std::string_view kGoldenShardMap = R"(helium shards 1
{"epoch":4,"phase":"copying","splits":[0,1,4,4],"stripe_blocks":128}
crc32c f3b99235
)";

TEST(ShardMap, MatchesTheGoldenObjectAndDetectsDamage) {
  EXPECT_EQ(as_text(encode_shard_map(kCopyingMap)), kGoldenShardMap);
  EXPECT_TRUE(decode_shard_map(as_bytes(kGoldenShardMap)) == kCopyingMap);
  EXPECT_EQ(kCopyingMap.serving_count(), 2u);
  for (size_t i = 0; i < kGoldenShardMap.size(); ++i) {
    std::string damaged(kGoldenShardMap);
    damaged[i] ^= 1;
    EXPECT_FALSE(decode_shard_map(as_bytes(damaged)));
  }
  for (const auto& splits : std::vector<std::vector<uint32_t>>{{}, {1}, {0, 0}, {0, 1, 1}, {0, 1, 1, 2}, {0, 5}})
    EXPECT_FALSE((ShardMap{4, 128, splits}.check()));
}

TEST(ShardMap, OnlyOneOfACommitAndACancellationIsStored) {
  MemoryStore store;
  const ShardMap committed{5, 128, kCopyingMap.splits, SplitPhase::kSwitching}, canceled{5, 128, {0, 1}};
  for (const ShardMap& map : {kCopyingMap, canceled, canceled}) EXPECT_TRUE(write_shard_map(store, {}, map));
  EXPECT_EQ(write_shard_map(store, {}, committed).error().code, ErrorCode::kExists);
  EXPECT_TRUE(read_shard_map(store, {}) == canceled);
}

TEST(ShardMap, EachShardHasOneName) {
  const TenantId tenant = random_id<TenantId>();
  EXPECT_TRUE(parse_shard_id(to_string(tenant)) == kCopyingMap.shard(tenant, 0));
  EXPECT_TRUE(parse_shard_id(to_string(tenant) + "-3-4") == kCopyingMap.shard(tenant, 3));
  for (const char* suffix : {"-", "-1", "-1-", "-0-1", "-1-0", "-01-1", "-1-1/.."})
    EXPECT_FALSE(parse_shard_id(to_string(tenant) + suffix)) << suffix;
}

TEST(ShardMap, ANewShardGetsAllItsBlocksFromOneFormerShard) {
  const pg::RelTag rel{1663, 5, 16384, pg::Fork::kMain};
  for (uint32_t block = 0; block < 5000; block += 7) {
    const uint32_t owner = pg::Striping{16}.owner_of(rel, block);
    EXPECT_EQ(owner, (13 + block / 128) % 16);
    for (const uint32_t count : {1, 2, 4, 8}) EXPECT_EQ(pg::Striping{count}.owner_of(rel, block), owner % count);
  }
}

}  // namespace
}  // namespace helium
