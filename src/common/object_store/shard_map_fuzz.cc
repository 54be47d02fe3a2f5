// Checks that an accepted shard map has valid counts and survives a round trip. The checksum is added to the input.

#include <fmt/format.h>

#include "common/base/check.h"
#include "common/base/crc32c.h"
#include "common/object_store/shard_map.h"

using namespace helium;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string text(reinterpret_cast<const char*>(data), size);
  if (const auto id = parse_shard_id(text)) CHECK(parse_shard_id(to_string(*id)) == *id);
  (void)decode_shard_map(as_bytes(text));
  const Result<ShardMap> map =
      decode_shard_map(as_bytes(fmt::format("{}crc32c {:08x}\n", text, crc32c(as_bytes(text)))));
  if (map) CHECK(pg::is_valid_shard_count(map->former_count()) && decode_shard_map(encode_shard_map(*map)) == *map);
  return 0;
}
