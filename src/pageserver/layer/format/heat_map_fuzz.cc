// Decodes arbitrary bytes as a heat map. The result must be an error, or a value that survives being encoded and
// decoded again, and whose layer names cannot leave a directory.

#include <algorithm>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "pageserver/layer/format/heat_map.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace helium;
  Bytes bytes(size);
  std::copy_n(reinterpret_cast<const std::byte*>(data), size, bytes.begin());
  if (size >= 12) {  // make the input pass the magic, version and checksum checks
    store(&bytes[0], layer::kHeatMapMagic);
    store(&bytes[4], layer::kHeatMapFormatVersion);
    store(&bytes[size - 4], crc32c(ByteView(bytes).first(size - 4)));
  }
  const auto map = layer::decode_heat_map(bytes);
  if (!map) return 0;
  CHECK(layer::decode_heat_map(layer::encode_heat_map(*map)) == *map);
  for (const auto& [id, timeline] : map->timelines)
    for (const auto& [name, heat] : timeline.layers) CHECK(name.find('/') == std::string::npos);
  const uint64_t half = map->listed_bytes() / 2;
  CHECK(layer::hottest_part(layer::next_heat_map(*map, *map, 1'800'000'000), half).listed_bytes() <= half);
  return 0;
}
