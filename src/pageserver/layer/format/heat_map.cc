#include "pageserver/layer/format/heat_map.h"

#include <algorithm>
#include <functional>

#include "common/base/crc32c.h"

namespace helium::layer {
namespace {

constexpr uint32_t kMaxHeatExtentBytes = 16 << 20;

uint64_t size_of_extent(const LayerHeat& layer, size_t extent, uint64_t extent_bytes) {
  return std::min(extent_bytes, layer.file_size - extent * extent_bytes);
}

void write_layer_heat(ByteWriter& out, const std::string& name, const LayerHeat& layer) {
  out.text(name);
  out.u64(layer.file_size);
  out.u64(static_cast<uint64_t>(layer.used_at));
  Bytes bitmap((layer.extents.size() + 7) / 8);
  for (size_t i = 0; i < layer.extents.size(); ++i)
    if (layer.extents[i]) bitmap[i / 8] |= std::byte{1} << i % 8;
  out.raw(bitmap);
}

// Adds one layer to `timeline`. Returns false if the input is invalid.
bool read_layer_heat(ByteReader& in, uint64_t extent_bytes, TimelineHeat& timeline) {
  const std::string name = in.text();
  LayerHeat layer;
  layer.file_size = in.u64();
  layer.used_at = static_cast<UnixSeconds>(in.u64());
  const std::optional<LayerDesc> parsed = parse_layer_name(name);
  if (!parsed || layer_name(*parsed) != name || layer.file_size == 0 || layer.used_at < 0) return false;
  const uint64_t last_extent = (layer.file_size - 1) / extent_bytes;
  const ByteView bitmap = in.raw(last_extent / 8 + 1);
  if (in.failed()) return false;
  for (uint64_t i = 0; i <= last_extent; ++i)
    layer.extents.push_back((std::to_integer<unsigned>(bitmap[i / 8]) >> i % 8 & 1) != 0);
  return timeline.layers.emplace(name, std::move(layer)).second;
}

void erase_layers_without_extents(HeatMap& map) {
  for (auto& [id, timeline] : map.timelines)
    std::erase_if(timeline.layers, [&](const auto& each) { return each.second.listed_bytes(map.extent_bytes) == 0; });
}

}  // namespace

uint64_t LayerHeat::listed_bytes(uint64_t extent_bytes) const {
  uint64_t bytes = 0;
  for (size_t i = 0; i < extents.size(); ++i)
    if (extents[i]) bytes += size_of_extent(*this, i, extent_bytes);
  return bytes;
}

uint64_t HeatMap::listed_bytes() const {
  uint64_t bytes = 0;
  for (const auto& [id, timeline] : timelines)
    for (const auto& [name, layer] : timeline.layers) bytes += layer.listed_bytes(extent_bytes);
  return bytes;
}

const LayerHeat* HeatMap::find(const TimelineId& timeline, const std::string& name) const {
  const auto listed = timelines.find(timeline);
  if (listed == timelines.end()) return nullptr;
  const auto layer = listed->second.layers.find(name);
  return layer == listed->second.layers.end() ? nullptr : &layer->second;
}

Bytes encode_heat_map(const HeatMap& map) {
  ByteWriter out;
  out.u32(kHeatMapMagic);
  out.u32(kHeatMapFormatVersion);
  out.u32(map.extent_bytes);
  out.u32(static_cast<uint32_t>(map.timelines.size()));
  for (const auto& [id, timeline] : map.timelines) {
    out.raw(id.bytes.data(), id.bytes.size());
    out.u32(timeline.index_version.generation);
    out.u64(timeline.index_version.sequence);
    out.u32(static_cast<uint32_t>(timeline.layers.size()));
    for (const auto& [name, layer] : timeline.layers) write_layer_heat(out, name, layer);
  }
  out.u32(crc32c(out.view()));
  return out.take();
}

Result<HeatMap> decode_heat_map(ByteView bytes) {
  if (bytes.size() < 12 || crc32c(bytes.first(bytes.size() - 4)) != load<uint32_t>(&bytes[bytes.size() - 4]))
    return fail(ErrorCode::kCorrupt, "heat map: checksum mismatch");
  ByteReader in(bytes.first(bytes.size() - 4));
  if (in.u32() != kHeatMapMagic) return fail(ErrorCode::kCorrupt, "heat map: wrong magic number");
  if (in.u32() != kHeatMapFormatVersion)
    return fail(ErrorCode::kUnsupportedVersion, "heat map: written by a newer version of Helium");
  HeatMap map;
  map.extent_bytes = in.u32();
  bool is_valid = map.extent_bytes > 0 && map.extent_bytes <= kMaxHeatExtentBytes;
  for (uint32_t timelines = in.u32(); is_valid && timelines > 0; --timelines) {
    const auto [timeline, is_new] = map.timelines.try_emplace(TimelineId{in.array<16>()});
    timeline->second.index_version = {in.u32(), in.u64()};
    is_valid = is_new && !in.failed();
    for (uint32_t layers = in.u32(); is_valid && layers > 0; --layers)
      is_valid = read_layer_heat(in, map.extent_bytes, timeline->second);
  }
  if (!is_valid || !in.done()) return fail(ErrorCode::kCorrupt, "heat map: invalid content");
  return map;
}

HeatMap next_heat_map(const HeatMap& previous, HeatMap local, UnixSeconds now) {
  for (auto& [id, timeline] : local.timelines) {
    for (auto& [name, layer] : timeline.layers) {
      if (layer.listed_bytes(local.extent_bytes) == 0) layer.used_at = 0;
      layer.used_at -= layer.used_at % kHeatResolution;
      const LayerHeat* before = previous.extent_bytes == local.extent_bytes ? previous.find(id, name) : nullptr;
      if (before != nullptr && before->file_size == layer.file_size) {
        layer.used_at = std::max(layer.used_at, std::min(before->used_at, now));
        for (size_t i = 0; i < layer.extents.size(); ++i) layer.extents[i] = layer.extents[i] || before->extents[i];
      }
      if (layer.used_at <= now - kHeatResolution - kHeatLifetime) layer.extents.clear();
    }
  }
  erase_layers_without_extents(local);
  return local;
}

HeatMap hottest_part(HeatMap map, uint64_t bytes) {
  std::vector<LayerHeat*> layers;
  for (auto& [id, timeline] : map.timelines)
    for (auto& [name, layer] : timeline.layers) layers.push_back(&layer);
  std::ranges::stable_sort(layers, std::greater(), &LayerHeat::used_at);
  bool is_full = false;
  for (LayerHeat* layer : layers) {
    for (size_t i = 0; i < layer->extents.size(); ++i) {
      if (!layer->extents[i]) continue;
      const uint64_t size = size_of_extent(*layer, i, map.extent_bytes);
      is_full = is_full || size > bytes;
      layer->extents[i] = !is_full;
      if (!is_full) bytes -= size;
    }
  }
  erase_layers_without_extents(map);
  return map;
}

}  // namespace helium::layer
