// A HeatMap lists the data that a tenant's pageserver has used lately, so that a secondary can download it in advance
// (remote/warm_copy.h). It is only a hint: a wrong or outdated heat map makes reads slower, and never changes a result.
// The full specification, with an annotated hex dump, is in docs/formats/heat_map.md.
//
//   size  field
//      4  magic           kHeatMapMagic
//      4  format_version  1
//      4  extent_bytes    the size of the pieces into which the layer files are divided
//      4  timeline_count
//         for each timeline:
//     16    timeline_id
//     12    index version   generation u32, sequence u64
//      4    layer_count
//           for each layer:
//      …      name          length u32, and the text of layer_name()
//      8      file_size
//      8      used_at       Unix time in seconds
//      …      extents       one bit per extent of the file, lowest bit first, padded with zeros to a whole byte
//      4  crc32c          over everything before it
//
// Integers are little-endian. All functions are pure and safe from any thread.

#pragma once

#include <map>
#include <string>
#include <vector>

#include "pageserver/layer/format/timeline_index.h"

namespace helium::layer {

inline constexpr uint32_t kHeatMapMagic = 0x54414548;  // "HEAT" in file order
inline constexpr uint32_t kHeatMapFormatVersion = 1;
// Times of use are rounded down to a multiple of this, so that reading the same data again rarely changes a heat map.
inline constexpr UnixSeconds kHeatResolution = 3600;
// A layer leaves the heat map when it has not been read or written for this long.
inline constexpr UnixSeconds kHeatLifetime = 24 * 3600;

struct LayerHeat {
  uint64_t file_size = 0;
  UnixSeconds used_at = 0;
  std::vector<bool> extents;  // One flag for each extent of the file.

  uint64_t listed_bytes(uint64_t extent_bytes) const;
  friend bool operator==(const LayerHeat&, const LayerHeat&) = default;
};

struct TimelineHeat {
  IndexVersion index_version;
  std::map<std::string, LayerHeat> layers;  // By layer name.
  friend bool operator==(const TimelineHeat&, const TimelineHeat&) = default;
};

struct HeatMap {
  uint32_t extent_bytes = 256 << 10;
  std::map<TimelineId, TimelineHeat> timelines;

  uint64_t listed_bytes() const;
  const LayerHeat* find(const TimelineId& timeline,
                        const std::string& name) const;  // Returns null if it is not listed.
  friend bool operator==(const HeatMap&, const HeatMap&) = default;
};

Bytes encode_heat_map(const HeatMap& map);
// Decodes untrusted bytes. Every name in the result is a layer name, and so is safe in a path. Errors:
// kUnsupportedVersion, and kCorrupt for anything else.
Result<HeatMap> decode_heat_map(ByteView bytes);

// Returns the heat map that follows `previous`. `local` has all current layers, each with the extents that are on the
// pageserver's disk. An extent stays listed after an eviction, a restart or a move, until its layer's heat expires.
HeatMap next_heat_map(const HeatMap& previous, HeatMap local, UnixSeconds now);

// Returns the most recently used part of `map` that has at most `bytes`. All timelines stay listed.
HeatMap hottest_part(HeatMap map, uint64_t bytes);

}  // namespace helium::layer
