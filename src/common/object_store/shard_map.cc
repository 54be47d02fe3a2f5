#include "common/object_store/shard_map.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/crc32c.h"
#include "common/base/text/json.h"

namespace helium {
namespace {

constexpr std::string_view kShardMapHeader = "helium shards 1\n";

std::string shard_map_checksum(std::string_view text) { return fmt::format("crc32c {:08x}\n", crc32c(as_bytes(text))); }
std::string shard_map_key(const TenantId& tenant, uint32_t epoch) {
  return fmt::format("{}{:08x}", shard_map_prefix(tenant), epoch);
}

}  // namespace

uint32_t ShardMap::former_count() const {
  return phase == SplitPhase::kNone ? count() : std::ranges::find(splits, splits.back()) - splits.begin();
}

Status ShardMap::check() const {
  bool is_valid = pg::is_valid_shard_count(splits.size()) && stripe_blocks > 0 && splits.front() == 0 &&
                  splits.back() <= epoch && (count() > 1 ? splits[1] > 0 : phase == SplitPhase::kNone);
  for (uint32_t i = 1; is_valid && i < count(); ++i)
    is_valid = splits[i] == splits[i - 1] || (splits[i] > splits[i - 1] && std::has_single_bit(i));
  return is_valid ? Status() : fail(ErrorCode::kCorrupt, "shard map: invalid list of shards");
}

Bytes encode_shard_map(const ShardMap& map) {
  std::string text = fmt::format("{}{}\n", kShardMapHeader, nlohmann::json(map).dump());
  text += shard_map_checksum(text);
  return Bytes(as_bytes(text).begin(), as_bytes(text).end());
}

Result<ShardMap> decode_shard_map(ByteView bytes) try {
  const std::string_view text = as_text(bytes), content = text.substr(0, text.rfind("crc32c "));
  if (text.substr(content.size()) != shard_map_checksum(content))
    return fail(ErrorCode::kCorrupt, "shard map: checksum mismatch");
  if (!content.starts_with(kShardMapHeader))
    return fail(ErrorCode::kUnsupportedVersion, "shard map: written by a newer version of Helium");
  const auto map = try_parse_json(content.substr(kShardMapHeader.size())).get<ShardMap>();
  HELIUM_TRY(map.check());
  return map;
} catch (const nlohmann::json::exception& error) {
  return fail(ErrorCode::kCorrupt, fmt::format("shard map: {}", error.what()));
}

Result<ShardMap> read_shard_map(ObjectStore& store, const TenantId& tenant) {
  HELIUM_ASSIGN(const std::vector<ObjectInfo> objects, store.list(shard_map_prefix(tenant)));
  if (objects.empty()) return ShardMap();
  const std::string& key = objects.back().key;
  HELIUM_ASSIGN(const Bytes bytes, store.get(key));
  Result<ShardMap> map = decode_shard_map(bytes);
  if (map && shard_map_key(tenant, map->epoch) != key) map = fail(ErrorCode::kCorrupt, "shard map: wrong epoch");
  return map ? map : fail(std::move(map).error().context("read " + key));
}

Status write_shard_map(ObjectStore& store, const TenantId& tenant, const ShardMap& map) {
  const Bytes content = encode_shard_map(map);
  const Status put = store.put(shard_map_key(tenant, map.epoch), content, PutMode::kIfAbsent);
  if (put || put.error().code != ErrorCode::kExists) return put;
  HELIUM_ASSIGN(const Bytes existing, store.get(shard_map_key(tenant, map.epoch)));
  return existing == content ? Status() : put;
}

}  // namespace helium
