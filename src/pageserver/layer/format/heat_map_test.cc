// Goal: heat maps survive encoding, damage is always noticed, and the list follows what the pageserver uses.
// Method: the example of docs/formats/heat_map.md, which is also the golden file.

#include "pageserver/layer/format/heat_map.h"

#include <gtest/gtest.h>

#include "common/base/testing/source_dir.h"
#include "common/io/disk.h"

namespace helium::layer {
namespace {

constexpr UnixSeconds kHeatExampleTime = 1'800'000'000;
const TimelineId kHeatTimeline{
    {0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE, 0xDE}};

std::string heat_layer_name(uint64_t id) {
  return layer_name({LayerKind::kDelta, KeyRange::all(), LsnRange(Lsn(0x1000), Lsn(0x2000))}, new_layer_id(id));
}

HeatMap example_heat_map() {
  HeatMap map;
  map.timelines[kHeatTimeline] = {{2, 7}, {{heat_layer_name(1), {600'000, kHeatExampleTime, {true, false, true}}}}};
  return map;
}

TEST(HeatMap, TheGoldenFileIsTheExample) {
  const Bytes golden = real_disk()->read_all(source_path("tests/compat/heat_map_v1.bin")).value();
  EXPECT_TRUE(decode_heat_map(golden) == example_heat_map());
  EXPECT_TRUE(encode_heat_map(example_heat_map()) == golden);
  EXPECT_EQ(example_heat_map().listed_bytes(), 600'000u - 262'144);
}

TEST(HeatMap, EveryTruncationAndFlippedBitIsRejected) {
  Bytes bytes = encode_heat_map(example_heat_map());
  for (size_t i = 0; i < bytes.size(); ++i) {
    EXPECT_FALSE(decode_heat_map(ByteView(bytes).first(i))) << i;
    for (int bit = 0; bit < 8; ++bit) {
      bytes[i] ^= std::byte{1} << bit;
      EXPECT_FALSE(decode_heat_map(bytes)) << i;
      bytes[i] ^= std::byte{1} << bit;
    }
  }
}

TEST(HeatMap, ANameThatIsNotALayerNameIsRejected) {
  HeatMap map;
  map.timelines[kHeatTimeline].layers["../../tenant"] = {1, 0, {true}};
  EXPECT_FALSE(decode_heat_map(encode_heat_map(map)));
}

TEST(HeatMap, AnExtentStaysListedUntilItsLayerExpiresOrIsGone) {
  const HeatMap before = example_heat_map();
  HeatMap local = before;
  LayerHeat& layer = local.timelines[kHeatTimeline].layers[heat_layer_name(1)];
  layer.used_at += kHeatResolution - 1;
  EXPECT_TRUE(next_heat_map(before, local, layer.used_at) == before) << "reading the same data again changes nothing";
  layer.extents = {false, true, false};
  EXPECT_EQ(next_heat_map(before, local, layer.used_at).listed_bytes(), 600'000u);
  layer = {600'000, kHeatExampleTime + 2 * kHeatLifetime, {false, false, false}};  // as after a restart
  EXPECT_TRUE(next_heat_map(before, local, kHeatExampleTime + kHeatLifetime) == before);
  EXPECT_EQ(next_heat_map(before, local, kHeatExampleTime + 2 * kHeatLifetime).listed_bytes(), 0u);
  local.timelines[kHeatTimeline].layers.clear();
  EXPECT_TRUE(next_heat_map(before, local, kHeatExampleTime) == local);
}

TEST(HeatMap, TheHottestPartHasTheMostRecentlyUsedLayers) {
  HeatMap map = example_heat_map();
  map.timelines[kHeatTimeline].layers[heat_layer_name(2)] = {1000, kHeatExampleTime + kHeatResolution, {true}};
  EXPECT_TRUE(hottest_part(map, map.listed_bytes()) == map);
  EXPECT_EQ(hottest_part(map, map.listed_bytes() - 1).listed_bytes(), 1000u + 262'144);
  EXPECT_EQ(hottest_part(map, 262'144).listed_bytes(), 1000u);
  EXPECT_EQ(hottest_part(map, 0).timelines.size(), 1u);
}

}  // namespace
}  // namespace helium::layer
